package objstore

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"gopkg.in/ini.v1"
)

// A profile is the chosen profile in the shared files of AWS. minio-go takes credentials from it, but does not tell what else it says.
type profile struct {
	name     string
	settings []string // the names of those that have a value
}

// readProfile skips a file that it cannot read. minio-go reads the same files, and reports the error.
func readProfile() profile {
	p := profile{name: cmp.Or(os.Getenv("AWS_PROFILE"), "default")}
	p.read("AWS_CONFIG_FILE", "config", "profile "+p.name)
	if p.name == "default" {
		p.read("AWS_CONFIG_FILE", "config", p.name)
	}
	p.read("AWS_SHARED_CREDENTIALS_FILE", "credentials", p.name)
	return p
}

// read adds a section of the file that variable names, or else of the file base in ~/.aws.
func (p *profile) read(variable, base, section string) {
	path := os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", base)
	}
	file, err := ini.Load(path)
	if err != nil {
		return
	}
	for _, key := range file.Section(section).Keys() {
		if key.Value() != "" {
			p.settings = append(p.settings, key.Name())
		}
	}
}

// has reports whether the profile has one of some settings.
func (p *profile) has(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(p.settings, name) })
}

// namesIdentity reports whether the profile says whose credentials to use, and not just a region or the like.
func (p *profile) namesIdentity() bool {
	return p.has("aws_access_key_id", "aws_secret_access_key", "credential_process", "sso_session", "sso_start_url", "sso_role_name")
}
