package tier

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"millrace/internal/objstore"
)

// mistakes are addresses that pass for relative paths, but mean something else.
var mistakes = []struct {
	form   *regexp.Regexp
	remedy string
}{
	{regexp.MustCompile(`(?i)^(off|no|none|false)$`), "leave the setting out to run without a bucket"},
	{regexp.MustCompile(`^["']`), "leave the quotes out"},
	{regexp.MustCompile(`^[$~]`), "no shell has expanded it, so write the whole path"},
	{regexp.MustCompile(`^[^/]+:/`), "mount the file system, and name the directory of the mount"},
}

// CheckAddress refuses an address at which a node would create a bucket by mistake. It reads nothing, so it does not
// follow symbolic links. dataDir is the node's data directory, which is emptied when the node is replaced.
func CheckAddress(address, dataDir string) error {
	dir, s3, err := objstore.Open(address, maxStall)
	switch {
	case address != strings.TrimSpace(address):
		return errors.New("the address begins or ends with a blank or a line end")
	case err != nil:
		return err
	case s3 != nil:
		return nil
	case dir == "":
		return objstore.ErrAddress
	}
	for _, m := range mistakes {
		if m.form.MatchString(string(dir)) {
			return fmt.Errorf("%s would be a directory of this name: %s", dir, m.remedy)
		}
	}
	bucket, errBucket := filepath.Abs(string(dir))
	data, errData := filepath.Abs(dataDir)
	if err := cmp.Or(errBucket, errData); err != nil {
		return err
	}
	if isWithin(bucket, data) || isWithin(data, bucket) {
		return fmt.Errorf("%s and the data directory %s must not lie in each other: all nodes share the bucket, and it outlives each of them", bucket, data)
	}
	return nil
}

// isWithin reports whether path is dir, or lies below it.
func isWithin(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
