package objstore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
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
	lookup      minio.BucketLookupType // whether the name of the bucket is in the host or in the path
}

// addressings are the values of the option addressing. Without it, only Amazon, Google and Alibaba get the bucket in the host name.
var addressings = map[string]minio.BucketLookupType{"virtual": minio.BucketLookupDNS, "path": minio.BucketLookupPath}

// locate reads s3://BUCKET/PREFIX?endpoint=URL&region=NAME, and completes it from the environment as the tools of AWS do.
func locate(u *url.URL) (location, error) {
	query, err := readOptions(u)
	if err != nil {
		return location{}, err
	}
	if u.Port() != "" {
		return location{}, fmt.Errorf("%s is a server, not a bucket: write s3://BUCKET/PREFIX?endpoint=URL", u.Host)
	}
	if err := s3utils.CheckValidBucketName(u.Host); err != nil {
		return location{}, fmt.Errorf("bucket %q: %w", u.Host, err)
	}
	endpoint, err := findEndpoint(query)
	if err != nil {
		return location{}, err
	}
	lookup := addressings[query.Get("addressing")]
	if lookup == minio.BucketLookupDNS && net.ParseIP(endpoint.Hostname()) != nil {
		return location{}, errors.New("addressing=virtual needs an endpoint with a host name, not an IP address")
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
		lookup:      lookup,
	}, nil
}

var (
	// strayOption matches an option that has landed in the prefix or the region, because a ? or & is wrong.
	strayOption = regexp.MustCompile(`(?i)endpoint=|&(region|addressing|anonymous)=|=https?:/`)

	errStrayOption = errors.New("the options of an address follow one ?, have & between them, and contain no #: s3://BUCKET/PREFIX?endpoint=URL&region=NAME")
)

// readOptions returns the options of an address. It refuses those that would have no effect, because without its endpoint
// a request goes to Amazon. Its errors leave out the endpoint, which may hold a secret.
func readOptions(u *url.URL) (url.Values, error) {
	options, err := url.ParseQuery(u.RawQuery)
	if err != nil || u.Fragment != "" || strayOption.MatchString(u.Path) || strings.ContainsAny(options.Get("region"), "=?") {
		return nil, errStrayOption
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		switch value := options.Get(name); {
		case !slices.Contains([]string{"endpoint", "region", "addressing", "anonymous"}, name):
			return nil, fmt.Errorf("the address has the option %.20q, but only endpoint, region, addressing and anonymous exist", name)
		case len(options[name]) > 1:
			return nil, fmt.Errorf("the address has the option %s twice", name)
		case name == "addressing" && addressings[value] == minio.BucketLookupAuto:
			return nil, errors.New("the option addressing is virtual or path")
		case name == "anonymous" && value != "true" && value != "false":
			return nil, errors.New("the option anonymous is true or false")
		}
	}
	return options, nil
}

// chooseEndpoint returns the endpoint of the options, or else that of the environment, that of the profile, or Amazon's.
// source names it in errors.
func chooseEndpoint(options url.Values) (source, text string, err error) {
	if options.Has("endpoint") {
		return "the option endpoint", options.Get("endpoint"), nil
	}
	for _, variable := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"} {
		if text = os.Getenv(variable); text != "" {
			return variable, text, nil
		}
	}
	chosen := readProfile()
	text, err = chosen.endpoint()
	return fmt.Sprintf("endpoint_url of profile %q", chosen.name), cmp.Or(text, "https://s3.amazonaws.com"), err
}

// findEndpoint checks and returns the endpoint that chooseEndpoint names.
func findEndpoint(options url.Values) (*url.URL, error) {
	source, text, err := chooseEndpoint(options)
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("%s must be a URL such as https://s3.example.com", source)
	case strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "": // the client would drop them
		return nil, fmt.Errorf("%s must end after the host and the port: bucket and prefix follow s3://, and options have & between them", source)
	}
	return u, nil
}

func (l location) secure() bool { return l.endpoint.Scheme != "http" }

// object returns the address of a file, for errors.
func (l location) object(name string) string { return "s3://" + l.name + "/" + l.prefix + name }

func envIsTrue(name string) bool { return strings.EqualFold(os.Getenv(name), "true") }
