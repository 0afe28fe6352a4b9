package objstore

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"gopkg.in/ini.v1"
)

// A profile is the chosen profile in the shared files of AWS. minio-go takes credentials from it, but does not tell what else it says.
type profile struct {
	name     string
	settings settings
}

// settings are those of a section that have a value. One that is indented below another has both names, as in "s3.endpoint_url".
type settings map[string]string

// readProfile skips a file that it cannot read. minio-go reads the same files, and reports the error.
func readProfile() profile {
	p := profile{name: cmp.Or(os.Getenv("AWS_PROFILE"), "default"), settings: settings{}}
	p.settings.read("AWS_CONFIG_FILE", "config", "profile "+p.name)
	if p.name == "default" {
		p.settings.read("AWS_CONFIG_FILE", "config", p.name)
	}
	p.settings.read("AWS_SHARED_CREDENTIALS_FILE", "credentials", p.name)
	return p
}

// read adds a section of the file that variable names, or else of the file base in ~/.aws.
func (s settings) read(variable, base, section string) {
	path := os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", base)
	}
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, SkipUnrecognizableLines: true}, path)
	if err != nil {
		return
	}
	for _, key := range file.Section(section).Keys() {
		if key.Value() != "" {
			s[key.Name()] = key.Value()
		}
		for _, line := range key.NestedValues() {
			name, value, _ := strings.Cut(line, "=")
			s[key.Name()+"."+strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
}

// has reports whether the profile has one of some settings.
func (p *profile) has(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return p.settings[name] != "" })
}

// endpoint returns the profile's endpoint for S3, or "". The one in its section of services comes first.
func (p *profile) endpoint() (string, error) {
	if strings.EqualFold(cmp.Or(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), p.settings["ignore_configured_endpoint_urls"]), "true") {
		return "", nil
	}
	services := settings{}
	if name := p.settings["services"]; name != "" {
		if services.read("AWS_CONFIG_FILE", "config", "services "+name); len(services) == 0 {
			return "", fmt.Errorf("profile %q names the section [services %s], which is missing or empty", p.name, name)
		}
	}
	return cmp.Or(services["s3.endpoint_url"], p.settings["s3.endpoint_url"], p.settings["endpoint_url"]), nil
}

// namesIdentity reports whether the profile says whose credentials to use, and not just a region or the like.
func (p *profile) namesIdentity() bool {
	return p.has("aws_access_key_id", "aws_secret_access_key", "credential_process", "sso_session", "sso_start_url", "sso_role_name")
}
