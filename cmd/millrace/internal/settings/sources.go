package settings

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/configfile"
	"millrace/internal/base/secure"
	"millrace/internal/base/textfile"
)

// optionalPrefix goes before cli.EnvPrefix for a setting that a release ignores if it does not have it. So
// one deployment can start servers of several releases.
const optionalPrefix = "OPTIONAL_"

// serviceLink matches the variables that Kubernetes sets in every pod for a Service whose name begins with
// "millrace", such as MILLRACE_SERVICE_HOST=10.96.0.7 and MILLRACE_PORT=tcp://10.96.0.7:6379. They are no settings.
var serviceLink = regexp.MustCompile(`^\w+_(SERVICE_(HOST|PORT\w*)=|PORT=(tcp|udp|sctp)://|PORT_\d+_(TCP|UDP|SCTP)\w*=)`)

// mergeSettings sets each flag that was not given on the command line to its value in the
// environment, or otherwise in the file that --config or MILLRACE_CONFIG names.
func mergeSettings(fs *pflag.FlagSet) error {
	if err := setFlags(fs, environmentSettings(fs)); err != nil {
		return cli.UsageError("environment (MILLRACE_…): %v", err)
	}
	path := fs.Lookup("config").Value.String()
	if path == "" {
		return nil
	}
	text, err := textfile.Read(path, configfile.MaxBytes)
	if err != nil {
		return cli.UsageError("config: %v", err)
	}
	settings, err := configfile.Parse(text)
	if err != nil {
		return cli.UsageError("config %s: %v", path, err)
	}
	for _, s := range settings {
		switch {
		case s.Name == "config":
			return cli.UsageError("config %s: line %d: a file cannot name another file with config", path, s.Line)
		case s.Name == "requirepass" && s.Text != "":
			if err := secure.CheckPrivate(path); err != nil {
				return cli.UsageError("config: %v, because it has a password (requirepass)", err)
			}
		}
	}
	if err := setFlags(fs, settings); err != nil {
		return cli.UsageError("config %s: %v", path, err)
	}
	return nil
}

// environmentSettings returns the settings in the environment. They have no line.
func environmentSettings(fs *pflag.FlagSet) (settings []configfile.Setting) {
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		key, value, _ := strings.Cut(variable, "=")
		key, optional := strings.CutPrefix(key, optionalPrefix)
		name, ours := strings.CutPrefix(key, cli.EnvPrefix)
		if optional && fs.Lookup(configfile.Name(name)) == nil {
			continue
		}
		forTools := key == cli.PasswordEnv || strings.HasPrefix(key, cli.ToolEnvPrefix)
		if ours && name != "" && !forTools && !serviceLink.MatchString(variable) {
			settings = append(settings, configfile.Setting{Name: configfile.Name(name), Text: value})
		}
	}
	return settings
}

// setFlags gives the settings to the flags that have not been set yet.
func setFlags(fs *pflag.FlagSet, settings []configfile.Setting) error {
	var unknown []string
	for _, s := range settings {
		name := s.Name
		if s.Line > 0 {
			name += fmt.Sprintf(" in line %d", s.Line)
		}
		if f := fs.Lookup(s.Name); f != nil && f.Name != "help" {
			if err := setFlag(fs, f, s); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			continue
		}
		if near := cli.NearestFlag(fs, s.Name); near != "" {
			name += fmt.Sprintf(" (did you mean %s?)", near)
		}
		unknown = append(unknown, name)
	}
	if unknown != nil {
		return fmt.Errorf("unknown settings: %s", strings.Join(unknown, ", "))
	}
	return nil
}

// setFlag gives the value of s to f, unless f is set. A setting of text takes it as it was
// written, so that the password 007 does not become 7.
func setFlag(fs *pflag.FlagSet, f *pflag.Flag, s configfile.Setting) error {
	placeholder, _ := pflag.UnquoteUsage(f)
	kind, text := f.Value.Type(), s.Text
	switch {
	case s.List != nil && kind == "stringSlice":
		text = strings.Join(s.List, ",")
	case s.List != nil && placeholder == "rules":
		text = strings.Join(s.List, "\n")
	case s.List != nil:
		return errors.New("this setting cannot be a list: put a value with brackets in quotes")
	case kind == "string" && placeholder != "size", kind == "stringSlice":
	case s.Number != "":
		text = s.Number
	default:
		text = strings.TrimSpace(text) // a file of variables from Windows leaves a CR
	}
	if f.Changed {
		return nil
	}
	err := fs.Set(f.Name, text)
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return errors.New(cli.BadValue(invalid))
	}
	return err
}
