package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/agnivade/levenshtein"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagError returns a usage error for an error of pflag, in words for a person at a terminal:
// pflag names functions of Go where a value is malformed.
func flagError(cmd *cobra.Command, err error) error {
	if before := cmd.Flags().Args(); len(before) > 0 && cmd.HasSubCommands() && argName(cmd, 0) == "" {
		return unknownCommand(cmd, before[0]) // the flag may be right for the verb that was meant
	}
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && unknown.GetSpecifiedShortnames() == "" {
		hint := fmt.Sprintf("see %s --help", cmd.CommandPath())
		if near := NearestFlag(cmd.Flags(), unknown.GetSpecifiedName()); near != "" {
			hint = fmt.Sprintf("did you mean --%s?", near)
		}
		return UsageError("unknown flag --%s; %s", unknown.GetSpecifiedName(), hint)
	}
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		return UsageError("unknown flag -%s; if it is an argument, put -- before the arguments and after all flags", unknown.GetSpecifiedShortnames())
	}
	if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return UsageError("--%s: %s", bad.GetFlag().Name, BadValue(bad))
	}
	return &CodeError{ExitUsage, err}
}

// BadValue says which values a flag takes, after err has refused one.
func BadValue(err *pflag.InvalidValueError) string {
	want := map[string]string{
		"int": "a whole number", "float64": "a number", "bool": "true or false",
		"stringSlice": "a list such as a:1,b:2",
	}[err.GetFlag().Value.Type()]
	_, asInt := strconv.ParseInt(err.GetValue(), 0, 0) // pflag does not say why it has refused a number
	switch {
	case err.GetFlag().Value.Type() == "int" && errors.Is(asInt, strconv.ErrRange):
		return fmt.Sprintf("%s is too large", err.GetValue())
	case want == "":
		return err.Unwrap().Error()
	}
	return fmt.Sprintf("%q is not %s", err.GetValue(), want)
}

// redisNames maps settings of redis.conf to the flags of a server that do the same.
var redisNames = map[string]string{
	"bind": "client-addr", "tls-cluster": "peer-tls", "dir": "data", "maxmemory": "memory", "password": "requirepass-file",
	"cluster-announce-ip": "advertise-client", "cluster-announce-hostname": "advertise-client", "cluster-announce-port": "advertise-client",
}

// NearestFlag returns the flag whose name the user probably meant, or "" if none is near:
// client-addr for client_addr, shards for shrads.
func NearestFlag(fs *pflag.FlagSet, name string) string {
	name = strings.ReplaceAll(strings.ToLower(name), "_", "-")
	if same := redisNames[name]; fs.Lookup(same) != nil {
		return same
	}
	best, least := "", min(3, len(name)/2+1) // names at this distance are not near
	fs.VisitAll(func(f *pflag.Flag) {
		if d := levenshtein.ComputeDistance(name, f.Name); d < least {
			best, least = f.Name, d
		}
	})
	return best
}
