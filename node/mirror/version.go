package mirror

import (
	"errors"
	"fmt"
	"regexp"

	"millrace/admin"
	"millrace/internal/base/level"
)

// ErrOldSource is wrapped by the refusal of a source whose release is too old.
var ErrOldSource = errors.New("a mirror reads only from " + level.Release(level.OldestPeer) + " or later: " + level.UpgradePath)

var versionField = regexp.MustCompile(`(?m)^millrace_version:v?(\S+)`)

// CheckVersion refuses the node at c if its release is too old for a source. Only INFO tells that, and a user may lack
// the right to it. Such a node passes, because its pages show whether they have all that a mirror needs.
func CheckVersion(c *admin.Conn) error {
	info, err := c.Do("INFO", "server")
	if admin.Refused(err, "") {
		return nil
	}
	if err != nil {
		return err
	}
	if m := versionField.FindSubmatch(info.Str); m != nil && level.BeforeOldestPeer(string(m[1])) {
		return fmt.Errorf("it runs %.40s, and %w", m[1], ErrOldSource)
	}
	return nil
}
