package secure

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// containerSecrets is the directory in which a container finds its secrets. Everybody may read them
// there, but a container has no other users.
const containerSecrets = "/run/secrets/"

// CheckPrivate refuses a file with a secret or a key if other users of this machine can read it, or if its
// group can change it. The group may read it, because Kubernetes gives a secret to a process by its group.
// A directory that others cannot enter protects its files.
func CheckPrivate(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	dir, err := os.Stat(filepath.Dir(real))
	if err != nil {
		return err
	}
	perm := info.Mode().Perm()
	if dir.Mode().Perm()&0o010 == 0 {
		perm &^= 0o070
	}
	if dir.Mode().Perm()&0o001 == 0 {
		perm &^= 0o007
	}
	if perm&0o026 != 0 && !strings.HasPrefix(path, containerSecrets) {
		return fmt.Errorf("%s has mode %04o, so that others can read or change it: run chmod 600 %s (in Kubernetes, set defaultMode: 0440)", path, perm, path)
	}
	return nil
}
