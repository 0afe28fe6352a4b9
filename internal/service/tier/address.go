package tier

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"

	"millrace/internal/service/objstore"
)

// mistypedURL matches the start of a URL that lacks a slash or its colon, and so would pass for a relative path.
var mistypedURL = regexp.MustCompile(`(?i)^(s3|file|https?)(:|//)`)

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
		return checkOptions(address)
	case dir == "" || mistypedURL.MatchString(string(dir)):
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

// checkOptions refuses an option of an S3 address that has no effect. With a mistyped endpoint, requests would go to Amazon.
func checkOptions(address string) error {
	_, query, _ := strings.Cut(address, "?")
	options, err := url.ParseQuery(query)
	if err != nil {
		return fmt.Errorf("the options of the address: %w", err)
	}
	for name := range options {
		if name != "endpoint" && name != "region" && name != "anonymous" {
			return fmt.Errorf("the address has the option %q, but only endpoint, region and anonymous exist", name)
		}
	}
	return nil
}

// isWithin reports whether path is dir, or lies below it.
func isWithin(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
