package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"

	"millrace/admin"
)

var errNoStream = errors.New("there is no stream")

// nameWrongArgument adds to the error of a verb which of its names is wrong, and which one the user may have meant. It asks the
// cluster, because Redis's errors do not tell. Other errors come back unchanged.
func nameWrongArgument(in *invocation, err error) error {
	if argName(in.cmd, 0) != "STREAM" || !mayBeAboutName(in, err) {
		return err
	}
	stream := in.args[0]
	reply, typeErr := in.Do("TYPE", stream)
	switch kind := string(reply.Str); {
	case kind == "none", typeErr != nil && admin.Refused(err, "ERR no such key"): // the user may lack the right to TYPE
		return fmt.Errorf("%w: %w", err, noStream(in))
	case typeErr != nil:
		return err
	case kind != "stream":
		return fmt.Errorf("%w: %v is a %s, not a stream%s", err, admin.Text(stream), kind, swapHint(in))
	}
	return fmt.Errorf("%w%s", err, memberHint(in))
}

// mayBeAboutName reports whether a wrong name can be the cause of err, which does not say so yet.
func mayBeAboutName(in *invocation, err error) bool {
	_, coded := errors.AsType[*codeError](err)
	_, refused := errors.AsType[admin.Refusal](err)
	switch {
	case err == nil, coded, admin.Passing(err), errors.Is(err, errNoStream):
		return false
	case slices.Contains([]string{"create", "add", "tail", "drop"}, in.cmd.Name()): // these need no key of this name
		return admin.Refused(err, "WRONGTYPE")
	}
	return !refused || admin.Refused(err, "ERR", "NOGROUP", "WRONGTYPE")
}

// noStream returns the error for a first argument that names no stream.
func noStream(in *invocation) error {
	return fmt.Errorf("%w %v%s", errNoStream, admin.Text(in.args[0]), missingStreamHint(in, in.args[0]))
}

// swapHint returns advice if the second argument names a stream, or "". It is for a verb whose first argument names none.
func swapHint(in *invocation) string {
	if len(in.args) < 2 {
		return ""
	}
	if kind, _ := in.Do("TYPE", in.args[1]); string(kind.Str) != "stream" {
		return ""
	}
	return fmt.Sprintf("; the stream comes first: did you mean %v %v?", admin.Text(in.args[1]), admin.Text(in.args[0]))
}

// maxOffered is how many names a hint lists.
const maxOffered = 5

// memberHint returns advice for the first group, consumer or schedule among the arguments that the stream lacks, or "".
func memberHint(in *invocation) string {
	for i := 1; i < len(in.args); i++ {
		kind := argName(in.cmd, i)
		names := namesFor(in.Conn, kind, in.args, "")
		if len(names) == 0 || slices.Contains(names, in.args[i]) {
			continue
		}
		if near := nearestName(in.args[i], names); near != "" {
			return fmt.Sprintf("; did you mean %v?", admin.Text(near))
		}
		if len(names) > maxOffered {
			return ""
		}
		for n, name := range names {
			names[n] = fmt.Sprintf("%.64v", admin.Text(name))
		}
		return fmt.Sprintf("; the %ss are: %s", strings.ToLower(kind), strings.Join(names, ", "))
	}
	return ""
}

// nearestName returns the one of names that the user probably meant, or "" if none is near.
func nearestName(typed string, names []string) string {
	best := ""
	least := min(3, len(typed)/2+1) // names at this distance are not near
	for _, name := range names {
		if name == typed || max(len(name)-len(typed), len(typed)-len(name)) >= least {
			continue
		}
		if d := levenshtein.ComputeDistance(strings.ToLower(typed), strings.ToLower(name)); d < least {
			best = name
			least = d
		}
	}
	return best
}
