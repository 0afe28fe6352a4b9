package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

// TestContextAsSaved uses a file of contexts that an editor of Windows has saved.
func TestContextAsSaved(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	config, _ := os.UserConfigDir()
	for path, text := range map[string]string{
		filepath.Join(home, "password"): "secret\r\n",
		filepath.Join(config, "millrace", "contexts.json"): "\ufeff" + `{"current": "a", "contexts":` + "\r\n" +
			`{"a": {"addr": "db1,::1", "tls": "yes", "password-file": "~/password"}}}`,
	} {
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(ToolEnvPrefix+"TIMEOUT", "1d")
	var o Operator
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	o.Flags(fs)
	ReadTyped(fs)
	if err := o.check(fs); err != nil || o.Addr != "db1:6379,[::1]:6379" || !o.Secure.On || o.Password != "secret" || o.Timeout != 24*time.Hour {
		t.Errorf("%+v, %v", o, err)
	}
}
