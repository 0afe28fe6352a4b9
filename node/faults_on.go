//go:build faults

package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/directfs"
	"millrace/node/internal/subcommand"
	"millrace/raftlog/disk/faultfs"
	"millrace/resp"
)

// faultsFile holds fault rules, one a line, that apply from the start of a node. A test
// needs it for faults that come before it can connect.
const faultsFile = "faults"

// eagerEnv is the environment variable that makes the log use AIO also for sparse writes.
const eagerEnv = "TEST_EAGER_AIO"

// openFS returns a file system that fails by the rules in faultsFile and of DEBUG FAULT.
func openFS(dir string) (vfs.FS, error) {
	disk := directfs.Default
	if os.Getenv(eagerEnv) != "" {
		disk = directfs.Eager
	}
	fs := faultfs.New(disk)
	b, err := os.ReadFile(filepath.Join(dir, faultsFile))
	if errors.Is(err, os.ErrNotExist) {
		return fs, nil
	}
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(b)) {
		r, err := faultfs.Parse(strings.Fields(line))
		if err == nil {
			_, err = fs.Add(r)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %q: %w", faultsFile, line, err)
		}
	}
	return fs, nil
}

// addFault adds DEBUG FAULT.
func (d *debugger) addFault(to subcommand.Table) {
	to["fault"] = subcommand.Spec{
		Usage:   "FAULT [CLEAR | CUT | <effect> [<amount>] [ops=…] [files=…] [under=…] [after=n] [times=n]]",
		Summary: "Show, remove or add rules by which this node's disk fails, or cut its power.",
		Max:     16, Run: d.fault,
	}
}

// fault changes the rules as argv says, and answers the rules.
func (d *debugger) fault(_ context.Context, argv []string) resp.Value {
	fs := d.fs.(*faultfs.FS)
	switch {
	case len(argv) == 1 && strings.EqualFold(argv[0], "clear"):
		fs.Clear()
	case len(argv) == 1 && strings.EqualFold(argv[0], "cut"):
		fs.Cut() // does not return
	case len(argv) > 0:
		r, err := faultfs.Parse(argv)
		if err == nil {
			_, err = fs.Add(r)
		}
		if err != nil {
			return resp.Err("ERR " + err.Error())
		}
	}
	d.log.Warn("disk faults", "rules", fmt.Sprint(fs.Rules()))
	var out []resp.Value
	for _, r := range fs.Rules() {
		out = append(out, resp.BulkString(r.String()))
	}
	return resp.Array(out...)
}
