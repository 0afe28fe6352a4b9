package cli

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/internal/base/input"
	"millrace/internal/base/textfile"
)

// readTypedBelow makes cmd and all its subcommands read flags and arguments as people type them.
// It goes by the types of flags and the placeholders in the help, so a new flag needs no code for it.
func readTypedBelow(cmd *cobra.Command) {
	ReadTyped(cmd.Flags())
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			if err := echoPlaces(cmd); err != nil {
				return err
			}
			return run(cmd, expandPaths(cmd, args))
		}
	}
	for _, sub := range cmd.Commands() {
		readTypedBelow(sub)
	}
}

// ReadTyped makes the flags in fs read durations, switches and paths as the rest of Millrace does. The
// environment, YAML and contexts set flags too, so it applies to them. A second call changes nothing.
func ReadTyped(fs *pflag.FlagSet) {
	fs.VisitAll(func(f *pflag.Flag) {
		_, done := f.Value.(*typedValue)
		if translate := translatorOf(f); translate != nil && !done {
			f.Value = &typedValue{f.Value, translate}
			if f.DefValue == "0s" {
				f.DefValue = "0" // pflag leaves only this zero out of the help, once the type is not its own
			}
		}
	})
}

// typedValue translates a text into the form that the value of pflag inside it reads.
type typedValue struct {
	pflag.Value
	translate func(string) (string, error)
}

func (v *typedValue) Set(s string) error {
	s, err := v.translate(s)
	if err != nil {
		return err
	}
	return v.Value.Set(s)
}

// modeSwitches are the flags that are switches with a third position. Each has its words for true and false.
var modeSwitches = map[string]map[bool]string{
	"tls-auth-clients": yesNo, "http-tls-auth-clients": yesNo, "peer-tls": yesNo, "http-tls": yesNo, "console": OnOff,
}

var (
	yesNo = map[bool]string{true: "yes", false: "no"}
	// OnOff has the words of a switch that is on or off.
	OnOff = map[bool]string{true: "on", false: "off"}
)

// translatorOf returns the translation for the values of f, or nil if they need none.
func translatorOf(f *pflag.Flag) func(string) (string, error) {
	placeholder, _ := pflag.UnquoteUsage(f)
	switch kind := f.Value.Type(); {
	case kind == "duration":
		return func(s string) (string, error) {
			d, err := input.Duration(s)
			return d.String(), err
		}
	case kind == "bool":
		return func(s string) (string, error) {
			on, err := input.Bool(s)
			return strconv.FormatBool(on), err
		}
	case kind != "string":
		return nil
	case modeSwitches[f.Name] != nil:
		return func(s string) (string, error) {
			if on, err := input.Bool(s); err == nil {
				s = modeSwitches[f.Name][on]
			}
			return s, nil
		}
	case namesPath(placeholder):
		return func(s string) (string, error) { return textfile.Path(s), nil }
	case placeholder == "source":
		return func(s string) (string, error) { return expandSource(s), nil }
	}
	return nil
}

// namesPath reports whether a placeholder in the help stands for a path.
func namesPath(placeholder string) bool {
	return slices.Contains([]string{"file", "directory", "repository", "bucket", "survey"}, strings.ToLower(strings.Trim(placeholder, "[].…")))
}

// expandPaths returns args with ~ expanded in those that the usage line of cmd calls paths.
func expandPaths(cmd *cobra.Command, args []string) []string {
	names, args := strings.Fields(cmd.Use), slices.Clone(args)
	for i := range args {
		if namesPath(names[min(i+1, len(names)-1)]) { // the last name may stand for several
			args[i] = textfile.Path(args[i])
		}
	}
	return args
}

// expandSource expands ~ in the source of an import. No shell does that after rdb: or after a comma.
func expandSource(s string) string {
	kind, rest, hasKind := strings.Cut(s, ":")
	if !hasKind || strings.HasPrefix(s, "~") {
		return textfile.Path(s)
	}
	paths := []string{rest}
	if kind == "dir" {
		paths = strings.Split(rest, ",")
	}
	for i := range paths {
		paths[i] = textfile.Path(paths[i])
	}
	return kind + ":" + strings.Join(paths, ",")
}

// SizeValue is a flag for a size, or a size per second. A number without a unit counts in the flag's own unit.
type SizeValue struct {
	Bytes *int64
	Unit  int64 // in bytes: 1, or 1 MiB
}

// bareRate matches a number without a unit of size, such as 64 or 0.5/s.
var bareRate = regexp.MustCompile(`^\s*(\+?[\d.]+)\s*(?i:/s)?\s*$`)

func (v *SizeValue) Set(s string) error {
	if v.Unit == 1<<20 {
		s = bareRate.ReplaceAllString(s, "${1}MiB")
	}
	n, err := input.Rate(s)
	if err == nil {
		*v.Bytes = n
	}
	return err
}

func (v *SizeValue) String() string {
	if *v.Bytes%v.Unit == 0 {
		return strconv.FormatInt(*v.Bytes/v.Unit, 10)
	}
	return strconv.FormatInt(*v.Bytes, 10) + "B"
}

func (v *SizeValue) Type() string { return "size" }
