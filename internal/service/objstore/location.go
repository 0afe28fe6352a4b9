package objstore

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// location says where the files in a bucket are.
type location struct {
	endpoint *url.URL
	name     string
	prefix   string // of all keys: empty, or with a slash at its end
	region   string // empty: the client asks the bucket
	// regionNamed is set if the address names the region. One from the environment may be meant for other buckets.
	regionNamed bool
	dualStack   bool
	anonymous   bool
}

// locate reads s3://BUCKET/PREFIX?endpoint=URL&region=NAME, and completes it from the environment as the tools of AWS do.
func locate(u *url.URL) (location, error) {
	query := u.Query()
	if err := s3utils.CheckValidBucketName(u.Host); err != nil {
		return location{}, fmt.Errorf("bucket %q: %w", u.Host, err)
	}
	endpoint, err := url.Parse(cmp.Or(query.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || endpoint.Host == "" {
		return location{}, errors.New("the endpoint of a bucket, in its address or in AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL, is a URL such as https://s3.example.com")
	}
	named := cmp.Or(query.Get("region"), s3utils.GetRegionFromURL(*endpoint))
	return location{
		endpoint:    endpoint,
		name:        u.Host,
		prefix:      strings.TrimPrefix(strings.Trim(u.Path, "/")+"/", "/"),
		region:      cmp.Or(named, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		regionNamed: named != "",
		dualStack:   strings.Contains(endpoint.Host, ".dualstack.") || envIsTrue("AWS_USE_DUALSTACK_ENDPOINT"),
		anonymous:   query.Get("anonymous") == "true",
	}, nil
}

func (l location) secure() bool { return l.endpoint.Scheme != "http" }

// object returns the address of a file, for errors.
func (l location) object(name string) string { return "s3://" + l.name + "/" + l.prefix + name }

func envIsTrue(name string) bool { return strings.EqualFold(os.Getenv(name), "true") }
