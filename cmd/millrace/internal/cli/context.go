package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"millrace/internal/base/durable"
	"millrace/internal/base/textfile"
)

// ToolEnvPrefix is the prefix of flags in the environment, for subcommands that connect to a node.
const ToolEnvPrefix = EnvPrefix + "CLI_"

var (
	// fileFlags and savedFlags are the flags that a context keeps. It keeps the name of the password's file, never the password.
	fileFlags  = []string{"password-file", "cacert", "cert", "key"}
	savedFlags = append([]string{"addr", "user", "tls", "sni"}, fileFlags...)
)

// maxContextsBytes limits the file with the contexts.
const maxContextsBytes = 4 << 20

// contexts is the file with saved flags.
type contexts struct {
	Current string                       `json:"current"`
	Flags   map[string]map[string]string `json:"contexts"` // by the name of the context
	path    string
}

func loadContexts() (*contexts, error) {
	c := &contexts{Flags: map[string]map[string]string{}}
	dir, err := os.UserConfigDir()
	if err != nil {
		return c, nil // without a home, as in a container, there are none
	}
	c.path = filepath.Join(dir, "millrace", "contexts.json")
	text, err := textfile.Read(c.path, maxContextsBytes)
	if errors.Is(err, os.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal([]byte(cmp.Or(strings.TrimSpace(text), "{}")), c); err != nil {
		return nil, fmt.Errorf("%s: %w", c.path, err)
	}
	if c.Flags == nil { // the file says null
		c.Flags = map[string]map[string]string{}
	}
	return c, nil
}

// lockContexts waits up to ten seconds until no other process edits the contexts, because an edit rewrites the whole file.
// Where a file system has no locks, it goes on without one.
func lockContexts() (unlock func(), err error) {
	home, err := os.UserConfigDir()
	if err != nil {
		return func() {}, nil // save says that there is no home
	}
	path := filepath.Join(home, "millrace")
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	unlock = func() { _ = dir.Close() } // nothing was written to it
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if !errors.Is(syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
			return unlock, nil
		}
	}
	unlock()
	return nil, fmt.Errorf("another millrace is changing the contexts in %s, so nothing was done", path)
}

func (c *contexts) save() error {
	if c.path == "" {
		return errors.New("contexts need a home directory: set HOME")
	}
	b, _ := json.MarshalIndent(c, "", "  ") // cannot fail for strings
	if err := os.MkdirAll(filepath.Dir(c.path), 0o700); err != nil {
		return err
	}
	// Two processes may get here at once, because not every file system has locks.
	return durable.Write(c.path, func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	})
}

func (c *contexts) check(name string) error {
	if c.Flags[name] == nil {
		return UsageError("there is no context %q; see millrace context list", name)
	}
	return nil
}

// fillFlags sets those of the named flags that were not given, unless their value is empty.
func fillFlags(fs *pflag.FlagSet, names []string, value func(name string) string) error {
	for _, name := range names {
		v := value(name)
		if v == "" || fs.Changed(name) {
			continue
		}
		if bad, ok := errors.AsType[*pflag.InvalidValueError](fs.Set(name, v)); ok {
			return UsageError("--%s in the environment or the context: %s", name, BadValue(bad))
		}
	}
	return nil
}

func flagInEnv(name string) string {
	return os.Getenv(ToolEnvPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_")))
}

// fillConnection sets the flags of the connection that were not given: from the environment, and then from a context. With an address,
// the current context is not used, so that its password never goes to another cluster.
func fillConnection(fs *pflag.FlagSet) error {
	err := fillFlags(fs, append([]string{"context"}, savedFlags...), func(name string) string {
		if fs.Changed("context") && slices.Contains(savedFlags, name) {
			return "" // a context that is named says all about the connection
		}
		return flagInEnv(name)
	})
	name := fs.Lookup("context").Value.String()
	if err != nil || name == "" && fs.Changed("addr") {
		return err
	}
	c, err := loadContexts()
	if err != nil || name == "" && c.Current == "" {
		return err
	}
	name = cmp.Or(name, c.Current)
	return cmp.Or(c.check(name), fillFlags(fs, savedFlags, func(flag string) string { return c.Flags[name][flag] }))
}

// EnvPrefix is the prefix of settings in the environment.
const EnvPrefix = "MILLRACE_"
