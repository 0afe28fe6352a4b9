package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"millrace/internal/base/level"
)

// ServerBinary builds the server once for all tests of a process. faultyBinary does the same for
// a server whose disks fail on demand.
var (
	ServerBinary = sync.OnceValues(func() (string, error) { return BuildTemp() })
	faultyBinary = sync.OnceValues(func() (string, error) { return BuildTemp("-tags", "faults") })
)

// BuildTemp builds the server with flags, in a directory that RunMain removes, and returns its path.
func BuildTemp(flags ...string) (string, error) {
	dir, err := os.MkdirTemp("", "millrace-bin-")
	if err != nil {
		return "", err
	}
	bin := filepath.Join(dir, "millrace")
	if err := Build(bin, flags...); err != nil {
		return "", err
	}
	built.Lock()
	defer built.Unlock()
	built.dirs = append(built.dirs, dir)
	return bin, nil
}

// built holds the directories of the binaries, which RunMain removes.
var built struct {
	sync.Mutex
	dirs []string
}

// NextVersion are the flags of Build for a server that claims to be the next release, with a feature level of its own.
var NextVersion = []string{"-ldflags", fmt.Sprint("-X millrace/internal/base/level.newest=", level.Served.Max+1)}

// serverEnv names the environment variable with the absolute path of a server that is built already.
// make test sets it, so that all packages share one binary.
const serverEnv = "TEST_SERVER"

// Build builds the server as bin, with the race detector if this program has it. If serverEnv
// names a server and no flags are needed, bin becomes a link to that server.
func Build(bin string, flags ...string) error {
	if shared := os.Getenv(serverEnv); shared != "" && len(flags)+len(raceFlags) == 0 {
		return os.Symlink(shared, bin)
	}
	args := append(append([]string{"build", "-o", bin}, raceFlags...), flags...)
	out, err := exec.Command("go", append(args, "millrace/cmd/millrace")...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("build the server: %w\n%s", err, out)
	}
	return nil
}

// RunMain runs the tests of a package that starts clusters, and then removes the binaries
// built for them.
func RunMain(m *testing.M) int {
	code := m.Run()
	for _, dir := range built.dirs {
		_ = os.RemoveAll(dir)
	}
	return code
}
