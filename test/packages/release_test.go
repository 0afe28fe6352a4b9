package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"millrace/internal/base/version"
)

// TestReleaseNotes shows that a release needs a clean tree, the tag of its version, and a dated section in the changelog.
func TestReleaseNotes(t *testing.T) {
	for _, program := range []string{"git", "bash"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	script, err := filepath.Abs(root + "/tools/release-notes.sh")
	if err != nil {
		t.Fatal(err)
	}
	sh := shell{t: t, dir: t.TempDir(), env: []string{"NOTES=" + script, "GIT_CONFIG_GLOBAL=/dev/null"}}
	sh.run(`git init -q; git config user.name Test; git config user.email test@example.com
		printf '## 0.3.0, unreleased\n\n- third\n\n## 0.2.0, 2027-02-01\n\n- second\n\n## 0.1.0, 2027-01-01\n\n- first\n' >CHANGELOG.md
		mkdir -p internal/base/version; echo 0.3.0 >internal/base/version/VERSION
		git add .; git commit -qm changelog`)
	sh.fails(`"$NOTES"`, "has no tag")
	sh.fails(`git tag v0.2.0; "$NOTES"`, "has no tag v0.3.0")
	sh.fails(`git tag v0.3.0; "$NOTES"`, `no section "## 0.3.0, YYYY-MM-DD"`)
	sh.prints(`echo 0.2.0 >internal/base/version/VERSION; git commit -qam version; git tag -f v0.2.0 >/dev/null; "$NOTES"`, "- second")
	sh.fails(`touch forgotten.go; "$NOTES"`, "forgotten.go")
}

// withGo returns a shell in which a script stands in for the go command. $TOOLS is the directory of the release's scripts.
func withGo(t *testing.T, script string) shell {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	tools, err := filepath.Abs(root + "/tools")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	sh := shell{t: t, dir: dir, env: []string{"TOOLS=" + tools, "PATH=" + dir + ":" + os.Getenv("PATH"), "SCRIPT=" + script}}
	sh.run(`printf '#!/bin/sh\n%s\n' "$SCRIPT" >go; chmod +x go`)
	return sh
}

func TestReleaseNeedsVulncheck(t *testing.T) {
	sh := withGo(t, `echo "govulncheck: fetching vulnerabilities: dial tcp: no such host"; echo "exit status 1"; exit 1`)
	sh.fails(`VULNCHECK=required "$TOOLS/vulncheck.sh" v1`, "were not checked")
	sh.run(`VULNCHECK=optional "$TOOLS/vulncheck.sh" v1`, "SKIPPED")
	sh.run(`VULNCHECK= "$TOOLS/vulncheck.sh" v1`, "SKIPPED")

	sh = withGo(t, `echo "Vulnerability #1"; echo "exit status 3"; exit 1`)
	sh.fails(`VULNCHECK=optional "$TOOLS/vulncheck.sh" v1`, "Vulnerability #1")
}

func TestReleaseRefusesOldGo(t *testing.T) {
	sh := withGo(t, `[ "$1" = env ] && echo "$OWN" && exit; [ "$5" = go@1.26 ] && [ -n "$NEWEST" ] && echo "$NEWEST"`)
	for _, c := range []struct {
		own, newest, want string
		refused           bool
	}{
		{"go1.26.9", "1.26.10", "Go 1.26.9 is not the newest patch release; GOTOOLCHAIN=go1.26.10", true},
		{"go1.26rc1", "1.26.0", "Go 1.26rc1 is not the newest", true},
		{"go1.26.10 X:nodwarf5", "1.26.10", "Go 1.26.10 is the newest", false},
		{"go1.26.10", "1.26.9", "Go 1.26.10 is the newest", false}, // the list may lag
		{"go1.26.9", "", "cannot tell", true},
	} {
		check := fmt.Sprintf(`OWN=%q NEWEST=%q "$TOOLS/go-patch.sh"`, c.own, c.newest)
		if c.refused {
			sh.fails("OLD_GO= "+check, c.want)
			sh.run("OLD_GO=allowed "+check, "WARNING: "+c.want)
		} else {
			sh.run("OLD_GO= "+check, c.want)
		}
	}
}

// TestVersionFile shows that the binary and the Helm chart have the version of the file.
func TestVersionFile(t *testing.T) {
	read := func(path string) string {
		b, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	want := strings.TrimSpace(read("internal/base/version/VERSION"))
	if got, _, _ := strings.Cut(version.Get().Version, "+"); got != want {
		t.Errorf("the binary has the version %s, want %s", got, want)
	}
	if lines := fmt.Sprintf("\nversion: %s\nappVersion: %[1]q\n", want); !strings.Contains(read("deploy/helm/millrace/Chart.yaml"), lines) {
		t.Errorf("Chart.yaml lacks the lines%s", lines)
	}
}

// distShell returns a shell in the directory of the release. $VERSION is its version, and $FILE the name
// of its files for this processor, without an extension.
func distShell(t *testing.T) shell {
	if *dist == "" {
		t.Skip("only with -dist: make packages-test")
	}
	sh := shell{t: t, dir: *dist}
	built, err := sh.try(`ls millrace_*_linux_` + runtime.GOARCH + `.deb | cut -d_ -f2`)
	if err != nil {
		t.Fatalf("%s holds no release: run make packages", *dist)
	}
	sh.env = []string{"VERSION=" + built, "FILE=millrace_" + built + "_linux_" + runtime.GOARCH, "DIR=" + t.TempDir()}
	return sh
}

// lacksModules prints each module of the unpacked binary that the file $LIST does not name.
const lacksModules = `go version -m $DIR/millrace | awk '$1 == "dep" { print $2 "@" $3 }' | while read -r module; do
		grep -qF "$module" $LIST || echo "$LIST lacks $module"
	done`

const unpack = `tar -xzf $FILE.tar.gz -C $DIR --strip-components 1; `

// TestDistFiles checks the files that every make packages writes.
func TestDistFiles(t *testing.T) {
	sh := distShell(t)
	sh.run(`sha256sum -c checksums.txt`, runtime.GOARCH+".tar.gz: OK", runtime.GOARCH+".deb: OK", runtime.GOARCH+".rpm: OK")
	sh.run(unpack + `cd $DIR; ls LICENSE man/millrace.1.gz completions/millrace.bash systemd/millrace.service`)
	sh.run(`$DIR/millrace version -o json`, `"version": "`+sh.run(`echo $VERSION`)+`"`, `"max_level"`)
	sh.prints(`LIST=$DIR/THIRD_PARTY_NOTICES; `+lacksModules, "")
	sh.run(`dpkg-deb --fsys-tarfile $FILE.deb | tar -xO ./usr/bin/millrace | cmp - $DIR/millrace`)
	// dpkg and rpm sort 1.0.0~snapshot below 1.0.0.
	sh.prints(`dpkg-deb -f $FILE.deb Version`, sh.run(`echo $VERSION | tr - '~'`))
}

// TestDistFull checks the files that only make release and make packages FULL=1 write.
func TestDistFull(t *testing.T) {
	sh := distShell(t)
	if _, err := sh.try(`[[ $VERSION = *-snapshot* && ! -e image-digest.txt ]]`); err == nil {
		t.Skip("only after make packages FULL=1")
	}
	want := []string{".oci.tar: OK", "image-digest.txt: OK"}
	for _, arch := range []string{"amd64", "arm64"} {
		for _, extension := range []string{"tar.gz", "deb", "rpm", "cdx.json"} {
			want = append(want, arch+"."+extension+": OK")
		}
	}
	sh.run(`sha256sum -c checksums.txt`, want...)
	sh.prints(unpack+`LIST=$FILE.cdx.json; `+lacksModules, "")
}

func TestDistLintian(t *testing.T) {
	sh := distShell(t)
	need(t, "lintian", "lintian")
	sh.run(`lintian --allow-root --fail-on error,warning *.deb`)
}
