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

// mistypedURL matches the start of a URL that lacks a slash or its colon, and so would pass for a relative path.
var mistypedURL = regexp.MustCompile(`(?i)^(s3|file|https?)(:|//)`)

// CheckAddress refuses an address at which a node would create a bucket by mistake. It reads nothing, so it does not
// follow symbolic links. dataDir is the node's data directory, which is emptied when the node is replaced.
func CheckAddress(address, dataDir string) error {
	dir, s3, err := objstore.Open(address, maxStall)
	switch {
	case address != strings.TrimSpace(address):
		return errors.New("the address begins or ends with a blank or a line end")
	case err != nil || s3 != nil:
		return err
	case dir == "" || mistypedURL.MatchString(string(dir)):
		return objstore.ErrAddress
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
