package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
	"millrace/cmd/millrace/internal/settings"
	"millrace/node"
	"millrace/node/tier"
)

// TestSavedClusterSecrets shows that a file gives the secret that release 1.2.0 derives from it,
// and that the server and secret rotate agree.
func TestSavedClusterSecrets(t *testing.T) {
	const secret, next = "sixteen bytes or more", "the next secret of all"
	const random = "\xff\xfe\x80\x01\r\x00\xc3 random \xd8\x07 bytes"
	for _, tc := range []struct {
		saved, want string
		warns       bool
	}{
		{secret + "\r\n" + next + "\r\n", secret + "\n" + next, false},
		{"\ufeff" + secret + "\r\n", "\ufeff" + secret, true},
		{"\ufeff" + secret + "\n" + next, "\ufeff" + secret + "\n" + next, true},
		{secret + "\n", secret, false},
		{random, random, true},
		{random[2:] + " of Zo\xeb\n", random[2:] + " of Zo\xeb", false},
		{clitest.SavedForms(secret + "\n" + next + "\n")["UTF-16LE"], secret + "\n" + next, false},
		{"\xff\xfea\x00b\x00c\x00d\x00e\x00f\x00g\x00h\x00", "\xff\xfea\x00b\x00c\x00d\x00e\x00f\x00g\x00h\x00", true},
		{"\xfe\xff\x00a\x00b\x00c\x00d\x00e\x00f\x00g\x00h\x00\n", "\xfe\xff\x00a\x00b\x00c\x00d\x00e\x00f\x00g\x00h\x00", true},
		{clitest.SavedForms(secret + "\n")["UTF-16LE"], secret, false},
		{clitest.SavedForms(secret + "\n")["UTF-16LE"][2:], secret, false},
		{"\x00" + strings.Join(strings.Split(secret+"\n\n", ""), "\x00"), secret, false}, // UTF-16BE without a mark
	} {
		path := clitest.PrivateFile(t, tc.saved)
		c, err := configOf("--data=d", "--cluster-secret-file", path)
		if got := strings.TrimSuffix(string(c.Secret)+"\n"+string(c.SecondSecret), "\n"); got != tc.want || err != nil {
			t.Errorf("%q: %q, %v", tc.saved, got, err)
		}
		if lines, err := settings.ReadSecrets(path); strings.Join(lines, "\n") != tc.want || err != nil {
			t.Errorf("%q in secret rotate: %q, %v", tc.saved, lines, err)
		}
		var stderr strings.Builder
		code := run(t.Context(), []string{"config", "check", "--data=d", "--cluster-secret-file", path}, &stderr, &stderr)
		if code != cli.ExitOK || strings.Contains(stderr.String(), "byte order mark") != tc.warns {
			t.Errorf("%q: exit code %d, %s", tc.saved, code, &stderr)
		}
	}
}

func TestTierSettings(t *testing.T) {
	t.Setenv("HOME", "/the-home")
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	for form, saved := range clitest.SavedForms("# public key: " + identity.Recipient().String() + "\n" + identity.String() + "\n") {
		c, err := configOf("--config", clitest.PrivateFile(t, "data: /d\ntier: ~/cold\ntier-cache: 2gb\ntier-identity-file: "+clitest.PrivateFile(t, saved)))
		if err != nil || c.Tier != "/the-home/cold" || c.TierCacheBytes != 2<<30 {
			t.Fatalf("%q, %d, %v", c.Tier, c.TierCacheBytes, err)
		}
		if _, err := tier.Open(c.Tier, c.TierIdentityFile); err != nil {
			t.Errorf("%s: %v", form, err)
		}
	}

	const address = "s3://bucket/cold?region=r&anonymous=true&endpoint=http://" + clitest.DeadAddr
	t.Setenv("MILLRACE_TIER", address)
	if c, err := configOf("--data", "/d"); err != nil || c.Tier != address {
		t.Errorf("from the environment: %q, %v", c.Tier, err)
	}
	code, _, stderr := execute(t, "config", "check", "--data", "/d", "--tier-identity-file", clitest.PrivateFile(t, identity.Recipient().String()))
	if code != cli.ExitUsage || !strings.Contains(stderr, "this is a public key") {
		t.Errorf("config check with a public key: exit code %d, %s", code, stderr)
	}
	public := clitest.PrivateFile(t, identity.String())
	if err := errors.Join(os.Chmod(public, 0o644), os.Chmod(filepath.Dir(public), 0o755)); err != nil {
		t.Fatal(err)
	}
	if _, err := configOf("--data", "/d", "--tier-identity-file", public); !strings.Contains(fmt.Sprint(err), "chmod 600") {
		t.Errorf("an identity that everybody may read: %v", err)
	}
}

// configOf returns the configuration of a server with these arguments.
func configOf(args ...string) (node.Config, error) {
	fs := pflag.NewFlagSet("server", pflag.ContinueOnError)
	settings.AddFlags(fs)
	if err := fs.Parse(args); err != nil {
		return node.Config{}, err
	}
	s, err := settings.Load(fs)
	return s.Node, err
}
