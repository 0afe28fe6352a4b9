package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
	"millrace/internal/base/tick"
	"millrace/node"
	"millrace/node/tier"
)

// tieredNode is a node with the stream s, whose oldest entries are in a directory.
type tieredNode struct {
	t            *testing.T
	addr, bucket string
}

func startTieredNode(t *testing.T) *tieredNode {
	c := node.DefaultConfig()
	c.DataDir, c.Tier, c.Shards, c.BallastBytes = t.TempDir(), filepath.Join(t.TempDir(), "bucket"), 2, 0
	c.ClientAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", ""
	opened, err := node.Open(c)
	must(t, err)
	var running sync.WaitGroup
	running.Go(func() { opened.Run(t.Context()) })
	t.Cleanup(running.Wait)
	n := &tieredNode{t, opened.Addresses().Client, c.Tier}
	n.want("status --wait", cli.ExitOK)
	must(t, (&cli.Operator{Addr: n.addr, User: "default"}).With(t.Context(), func(c *admin.Conn) (err error) {
		for i := 1; i <= 40 && err == nil; i++ {
			_, err = c.Do("XADD", "s", fmt.Sprint(i), "v", strings.Repeat("v", 64<<10))
		}
		return err
	}))
	n.want("retention set s --local-size 1MiB", cli.ExitOK, "")
	n.await("tier status", `in 1 segment\n`)
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (n *tieredNode) run(line string) (code int, output string) {
	code, stdout, stderr := execute(n.t, append(strings.Fields(line), "--addr", n.addr)...)
	return code, stdout + stderr
}

// want runs a command, which must end with a code and write a match of each pattern.
func (n *tieredNode) want(line string, code int, patterns ...string) {
	n.t.Helper()
	got, output := n.run(line)
	for _, p := range append(patterns, "") {
		if got != code || !regexp.MustCompile(p).MatchString(output) {
			n.t.Fatalf("%s: exit code %d, want %d and %q\n%.2000s", line, got, code, p, output)
		}
	}
}

// await repeats a command until it writes a match of a pattern.
func (n *tieredNode) await(line, pattern string) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	for _, output := n.run(line); !regexp.MustCompile(pattern).MatchString(output); _, output = n.run(line) {
		if !tick.Sleep(ctx, 50*time.Millisecond) {
			n.t.Fatalf("%s: no %q\n%s", line, pattern, output)
		}
	}
}

// segment returns the path of the only segment.
func (n *tieredNode) segment() string {
	files, _ := filepath.Glob(filepath.Join(n.bucket, strings.Repeat("?", 40), "*"))
	if len(files) != 1 {
		n.t.Fatalf("the segments are %q", files)
	}
	return files[0]
}

func TestTierVerify(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	n.want("tier verify --deep", cli.ExitOK, `checked +1 segment`, `lost +0 segments`, `in the bucket +1 object`, `unknown +0 objects`)

	segment := n.segment()
	sound, err := os.ReadFile(segment)
	must(t, err)
	damaged := append([]byte{sound[0], ^sound[1]}, sound[2:]...)
	must(t, os.WriteFile(segment, damaged, 0o600))
	n.want("tier verify", cli.ExitOK) // reads only the last block
	n.want("tier verify --deep", cli.ExitDiffers, `lost +1 segment`, filepath.Base(segment)+` +\d +1-0 `)
	must(t, os.Remove(segment))
	n.want("tier verify", cli.ExitDiffers, `the object is missing`, `1 segment cannot be read`)
	n.want("tier verify -o json", cli.ExitDiffers, `"lost_count": 1,`)

	must(t, os.WriteFile(segment, sound, 0o600))
	stray := filepath.Join(filepath.Dir(segment), "stray")
	must(t, os.WriteFile(stray, nil, 0o600))
	must(t, os.WriteFile(filepath.Join(n.bucket, "repository.json"), nil, 0o600))
	n.want("tier verify --deep", cli.ExitOK, `unknown +1 object`, `/stray\n`, `no segments +repository.json has 1 object`)
	if _, err := os.Stat(stray); err != nil {
		t.Errorf("an unknown object is gone: %v", err)
	}
}

// A filter finds cold entries. A tail that cannot read them says so, and shows the local matches.
func TestFilterOfColdEntries(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	segment, away := n.segment(), filepath.Join(t.TempDir(), "segment")
	const filter = " --timeout 1m --filter id_ms==2||id_ms==40"
	must(t, os.Rename(segment, away))
	n.want("stream tail s --count 1 -f %i"+filter, cli.ExitOK, `^40-0warning: the entries up to \S+ were not searched: TIERLOST`)
	n.want("stream export s"+filter, cli.ExitDiffers, `TIERLOST`)
	must(t, os.Rename(away, segment))
	n.want("tier verify", cli.ExitOK)
	n.want("stream tail s --count 2 -f %i,"+filter, cli.ExitOK, `^2-0,40-0,$`)
	n.want("stream export s"+filter, cli.ExitOK, `^\{"id":"2-0".*\n\{"id":"40-0".*\n$`)
}

// No client reads the segment, so only verify can raise the problem.
func TestTierVerifyRaisesProblem(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	segment, away := n.segment(), filepath.Join(t.TempDir(), "segment")
	lose := func() {
		t.Helper()
		must(t, os.Rename(segment, away))
		n.want("tier verify", cli.ExitDiffers)
		n.want("status", cli.ExitUnhealthy, `tier-lost`)
		n.want("tier status", cli.ExitUnhealthy, `tier-lost: .*`+filepath.Base(segment))
	}
	lose()
	must(t, os.Rename(away, segment))
	n.want("tier verify", cli.ExitOK)
	n.want("tier status", cli.ExitOK)
	lose()
	must(t, os.Rename(away, segment))
	n.want("status --wait", cli.ExitOK)
}

func TestBackupWithLostSegment(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	identity, err := age.GenerateX25519Identity()
	must(t, err)
	repo, file := filepath.Join(t.TempDir(), "repo"), filepath.Join(t.TempDir(), "s.jsonl")
	withTier, withKey := " --tier "+n.bucket, " --identity "+clitest.PrivateFile(t, identity.String())
	local := func(line string, want int, pattern string) {
		t.Helper()
		code, _, stderr := execute(t, strings.Fields(line)...)
		if code != want || !regexp.MustCompile(pattern).MatchString(stderr) || strings.Contains(stderr, "repository is damaged") {
			t.Fatalf("%s: exit code %d, want %d and %q\n%s", line, code, want, pattern, stderr)
		}
	}
	local("backup init "+repo+" --recipient "+identity.Recipient().String(), cli.ExitOK, ``)
	n.want("backup create --without-cold "+repo, cli.ExitOK)
	local("backup verify "+repo+withTier+withKey, cli.ExitOK, `The bucket has the cold entries`)
	local("backup verify "+repo+withTier, cli.ExitUnhealthy, `needs --identity`)
	local("backup verify "+repo, cli.ExitUnhealthy, `--without-cold.* --tier checks them`)
	local("backup verify --deep "+repo+withKey, cli.ExitUnhealthy, `--tier checks them`)
	local("backup restore "+repo+" "+t.TempDir()+withKey+" --tier "+t.TempDir(), cli.ExitError, `no cold entries to fill another one with`)

	segment := n.segment()
	must(t, os.Remove(segment))
	names := `the bucket \S+/bucket .*` + filepath.Base(segment)
	local("backup verify "+repo+withTier+withKey, cli.ExitDiffers, names)
	local("backup verify --deep "+repo+withTier+withKey, cli.ExitDiffers, names)
	local("export "+file+" --from-backup "+repo+withTier+withKey, cli.ExitDiffers, names+`.*\n.*backup restore .* tier drop`)
	n.want("export "+file+withTier, cli.ExitDiffers, names, `without it, run millrace tier drop`)

	n.want("backup create "+repo, cli.ExitUnhealthy, `has all local data, .* has lost \S+`+filepath.Base(segment))
	local("backup verify "+repo, cli.ExitUnhealthy, `has lost`)

	n.want("tier drop s --yes", cli.ExitOK)
	n.want("export "+file+withTier, cli.ExitOK)
	n.want("backup create "+repo, cli.ExitOK)
	local("backup verify "+repo, cli.ExitOK, ``)
}

func TestTierDrop(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	segment := n.segment()
	object := filepath.Base(filepath.Dir(segment)) + "/" + filepath.Base(segment)
	do := func(words ...string) error {
		return (&cli.Operator{Addr: n.addr, User: "default"}).With(t.Context(), func(c *admin.Conn) error {
			_, err := c.Do(words...)
			return err
		})
	}
	refused := func(id, why string) {
		t.Helper()
		if err := do("MILLRACE", "TIER", "DROP", "s", object, id); !admin.Refused(err, "ERR") || !strings.Contains(err.Error(), why) {
			t.Fatalf("got %v, want %q", err, why)
		}
	}
	n.want("tier drop s --yes", cli.ExitError, `no lost segment of s`)
	refused("1-0", "can be read")
	refused("40-0", "has no entries")
	refused("x", "syntax")

	content, err := os.ReadFile(segment)
	must(t, err)
	must(t, os.WriteFile(segment, append([]byte("age-encryption.org/v1\n"), content...), 0o600))
	n.want("tier drop s --yes", cli.ExitError, `may be sound`)
	refused("1-0", "may be sound")
	n.want("tier drop s --force --dry-run", cli.ExitOK, `FORCE`)

	content[1] ^= 0xff
	must(t, os.WriteFile(segment, content, 0o600))
	if err := do("XRANGE", "s", "-", "+"); !admin.Refused(err, "TIERLOST") {
		t.Fatalf("a read of a damaged block: %v", err)
	}
	n.want("tier verify --deep", cli.ExitDiffers, ` 1-0 +[34]-0 +s +- `)
	n.want("tier drop s --deep", cli.ExitUsage, `up to [34] entries of s`, `--yes`, `cache: .* stream export, and restart no node`, `A mirror`)
	n.want("tier drop s --deep --dry-run", cli.ExitOK, `cache: .* stream export, and restart no node`, `A mirror`)
	n.want("tier drop s --deep --yes", cli.ExitOK, `reply +[34]\n`)
	must(t, do("XRANGE", "s", "-", "+"))
	n.want("tier verify --deep", cli.ExitOK, `checked +1 segment`)
	n.want("tier status", cli.ExitOK)

	must(t, os.Rename(n.bucket, n.bucket+".away"))
	n.want("tier drop s --yes", cli.ExitRefused, `is not mounted`)
	must(t, os.Rename(n.bucket+".away", n.bucket))
	must(t, os.Remove(segment))
	must(t, do("ACL", "SETUSER", "tenant", "on", ">secret", "+@all", "~other"))
	asTenant := " --user tenant --password-file " + clitest.PrivateFile(t, "secret")
	n.want("tier verify -o json"+asTenant, cli.ExitDiffers, `"stream": "",\s+"key": ""`)
	n.want("tier drop s --yes"+asTenant, cli.ExitError, `a user who may read its stream`)
	n.want("tier drop other --yes", cli.ExitError, `no lost segment of other`)
	(&tieredNode{t: t, addr: "redis://" + n.addr + "/3"}).want("tier drop s --yes", cli.ExitError, `no lost segment of`)
	n.want("tier drop s --yes", cli.ExitOK)
	must(t, do("XRANGE", "s", "-", "+"))
	n.want("tier verify --deep", cli.ExitOK, `checked +0 segments`)
}

func TestTierReleaseAndAdopt(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	segment := n.segment()
	b, err := tier.Open(n.bucket, "")
	must(t, err)
	must(t, b.PutHold(t.Context(), tier.Hold{Name: "mine", Note: "for a test", FromMS: 1}))
	n.want("cluster set tier-grace 1s", cli.ExitOK)
	n.want("stream delete s --yes", cli.ExitOK)
	n.await("tier status", `garbage .* in 1 object\n`)
	n.want("tier status", cli.ExitOK, `mine +from 1970.* for a test`)
	n.want("tier release other --yes", cli.ExitError, `there is no hold other`)
	n.want("tier release mine", cli.ExitUsage, `--yes`)
	n.want("tier release mine --dry-run", cli.ExitOK, `lose cold entries`)
	n.want("tier status", cli.ExitOK, `garbage .* in 1 object\n`, `mine`)
	n.want("tier release mine --yes", cli.ExitOK)
	n.await("tier status", `garbage .* in 0 objects\n`)
	if _, err := os.Stat(segment); err == nil {
		t.Error("the segment outlives its hold")
	}

	own, other := filepath.Base(filepath.Dir(segment)), strings.Repeat("e", 40)
	must(t, os.Mkdir(filepath.Join(n.bucket, other), 0o700))
	must(t, os.WriteFile(filepath.Join(n.bucket, other, "object"), nil, 0o600))
	n.want("tier verify", cli.ExitOK, other+` has 1 object, of which this one knows 0`, `unknown +0 objects`)
	n.want("tier adopt eeee --yes", cli.ExitError, `is not a cluster ID`)
	n.want("tier adopt --yes "+own, cli.ExitError, `is this cluster`)
	n.want("tier adopt --yes "+other, cli.ExitOK)
	n.want("tier status", cli.ExitOK, `adopted +`+other)
	n.want("tier verify", cli.ExitOK, `unknown +1 object`)
}

func TestTierAdoptOfRunningCluster(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	claim := func(digit string, age time.Duration) (cluster string) {
		cluster = strings.Repeat(digit, 40)
		path := filepath.Join(n.bucket, "markers", "claims", cluster, "1-A")
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, nil, 0o600))
		must(t, os.Chtimes(path, time.Time{}, time.Now().Add(-age)))
		return cluster
	}
	running, dead := claim("a", 2*time.Minute), claim("b", 10*time.Minute)
	n.want("tier adopt --yes "+running, cli.ExitError, `may still run.*--force`)
	n.want("tier adopt --yes "+dead, cli.ExitOK)
	n.want("tier status", cli.ExitOK, `adopted +`+dead+`\n`)
	n.want("tier adopt --yes --force "+running, cli.ExitOK)
	n.want("tier adopt --yes "+running, cli.ExitOK) // a repeat changes nothing
	n.want("tier status", cli.ExitOK, `adopted +`+running)
}

// Only the commands that show cold entries need the bucket.
func TestCommandsWithoutBucket(t *testing.T) {
	t.Parallel()
	n := startTieredNode(t)
	must(t, os.Rename(n.bucket, n.bucket+".away"))
	n.want("tier verify", cli.ExitUnhealthy, `lost +0 segments`, `not all was checked: .* is not mounted`)
	n.want("tier status", cli.ExitUnhealthy, `tier-unreachable: node \w+ cannot use the bucket`, `in 1 segment`)
	n.want("status --ignore tier-lost", cli.ExitUnhealthy)
	n.want("status --wait --ignore tier-lost,tier-unreachable", cli.ExitOK, `NOT healthy`, `critical tier-unreachable`)
	n.want("status --ignore tier", cli.ExitUsage, `"tier" is not the code of a problem`)
	n.want("stream info s", cli.ExitOK, `cold .* in 1 segment`)
	n.want("stream list", cli.ExitOK, `LOCAL +COLD`)
	n.want("retention show s", cli.ExitOK, `local size +1MiB`)
	n.want("group create s g --from start", cli.ExitOK)
	n.want("group reset s g --to end --dry-run", cli.ExitOK, `an unknown number of entries`)
	n.want("group info s g", cli.ExitOK)
	n.want("top --once", cli.ExitOK)
	repo := filepath.Join(t.TempDir(), "repo")
	local := func(want int, args ...string) {
		t.Helper()
		if code, _, stderr := execute(t, args...); code != want {
			t.Fatalf("%s: exit code %d, want %d: %s", args, code, want, stderr)
		}
	}
	local(cli.ExitOK, "backup", "init", repo)
	n.want("backup create "+repo, cli.ExitUnhealthy, `warning: .* is not mounted`, `has all local data`)
	local(cli.ExitUnhealthy, "backup", "verify", repo, "--deep")
	must(t, os.Rename(n.bucket+".away", n.bucket))
	local(cli.ExitUnhealthy, "backup", "verify", repo, "--tier", n.bucket) // no hold protects it yet
	n.want("backup create "+repo, cli.ExitOK)
	local(cli.ExitOK, "backup", "verify", repo, "--tier", n.bucket)
	n.want("tier verify", cli.ExitOK)
	n.want("tier status", cli.ExitOK)
}
