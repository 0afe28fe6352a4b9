package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"

	"millrace/admin"
)

var errNoStream = errors.New("there is no stream")

// NameWrongArgument adds to the error of a verb which of its names is wrong, and which one the user may have meant. It asks the
// cluster, because Redis's errors do not tell. Other errors come back unchanged.
func NameWrongArgument(in *Invocation, err error) error {
	if argName(in.Cmd, 0) != "STREAM" || !mayBeAboutName(in, err) {
		return err
	}
	stream := in.Args[0]
	reply, typeErr := in.Do("TYPE", stream)
	switch kind := string(reply.Str); {
	case kind == "none", typeErr != nil && admin.Refused(err, "ERR no such key"): // the user may lack the right to TYPE
		return fmt.Errorf("%w: %w", err, NoStream(in))
	case typeErr != nil:
		return err
	case kind != "stream":
		return fmt.Errorf("%w: %v is a %s, not a stream%s", err, admin.Text(stream), kind, swapHint(in))
	}
	return fmt.Errorf("%w%s", err, memberHint(in))
}

// mayBeAboutName reports whether a wrong name can be the cause of err, which does not say so yet.
func mayBeAboutName(in *Invocation, err error) bool {
	_, coded := errors.AsType[*CodeError](err)
	_, refused := errors.AsType[admin.Refusal](err)
	switch {
	case err == nil, coded, admin.Passing(err), errors.Is(err, errNoStream):
		return false
	case slices.Contains([]string{"create", "add", "tail", "drop"}, in.Cmd.Name()): // these need no key of this name
		return admin.Refused(err, "WRONGTYPE")
	}
	return !refused || admin.Refused(err, "ERR", "NOGROUP", "WRONGTYPE")
}

// NoStream returns the error for a first argument that names no stream.
func NoStream(in *Invocation) error {
	return fmt.Errorf("%w %v%s", errNoStream, admin.Text(in.Args[0]), missingStreamHint(in, in.Args[0]))
}

// swapHint returns advice if the second argument names a stream, or "". It is for a verb whose first argument names none.
func swapHint(in *Invocation) string {
	if len(in.Args) < 2 {
		return ""
	}
	if kind, _ := in.Do("TYPE", in.Args[1]); string(kind.Str) != "stream" {
		return ""
	}
	return fmt.Sprintf("; the stream comes first: did you mean %v %v?", admin.Text(in.Args[1]), admin.Text(in.Args[0]))
}

// maxOffered is how many names a hint lists.
const maxOffered = 5

// memberHint returns advice for the first group, consumer or schedule among the arguments that the stream lacks, or "".
func memberHint(in *Invocation) string {
	for i := 1; i < len(in.Args); i++ {
		kind := argName(in.Cmd, i)
		names := namesFor(in.Conn, kind, in.Args, "")
		if len(names) == 0 || slices.Contains(names, in.Args[i]) {
			continue
		}
		if near := nearestName(in.Args[i], names); near != "" {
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

// missingStreamHint returns advice for the name of a stream that does not exist, to follow the error.
func missingStreamHint(in *Invocation, name string) string {
	noun := in.Cmd.Parent().Name()
	if noun == "retention" && strings.ContainsAny(name, "*?[") {
		verb := map[string]string{"set": "set", "show": "list", "clear": "delete"}[in.Cmd.Name()]
		return "; for a pattern of names, use millrace retention rule " + verb
	}
	if near := SimilarStream(in, name); near != "" {
		return fmt.Sprintf("; did you mean %v?", admin.Text(near))
	}
	if hint := swapHint(in); hint != "" {
		return hint
	}
	if noun == "group" || noun == "retry" {
		return "; millrace group create makes one with its first group"
	}
	return "; millrace stream list shows the streams"
}

// SimilarStream returns the stream whose name the user probably meant, or "" if none is near.
func SimilarStream(in *Invocation, name string) string {
	l, _ := in.Streams(admin.Query{Count: admin.MaxCount})
	if l.Total > len(l.Rows) { // among many streams, look at those that begin alike too
		alike, _ := in.Streams(admin.Query{Match: admin.Literal(name[:len(name)/2]) + "*", Count: admin.MaxCount})
		l.Rows = append(l.Rows, alike.Rows...)
	}
	var names []string
	for _, s := range l.Rows {
		names = append(names, string(s.Name))
	}
	return nearestName(name, names)
}
