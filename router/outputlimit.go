package router

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"millrace/command"
)

// outputLimit is the limit of client-output-buffer-limit for a class of clients: how many bytes of
// replies may wait for a client. Beyond hard it is closed at once, and at soft or more for longer than
// a number of seconds, then. Zero means no limit.
type outputLimit struct{ hard, soft, seconds int64 }

// clientClasses are the classes as CONFIG GET names them. All clients of Millrace are normal ones. The
// limits of the others are kept and shown, so that tools can set them.
var clientClasses = [...]string{"normal", "slave", "pubsub"}

const normalClients = 0 // index in clientClasses

// leastOutput is the least limit that has an effect. As in Redis, 16 KiB of replies are always allowed,
// so that a CONFIG SET can undo one that was too small.
const leastOutput = 16 << 10

// showOutputLimits is the value of client-output-buffer-limit.
func showOutputLimits(r *Router) string {
	var words []string
	for class, name := range clientClasses {
		l := r.settings.output[class].Load()
		words = append(words, name, strconv.FormatInt(l.hard, 10), strconv.FormatInt(l.soft, 10), strconv.FormatInt(l.seconds, 10))
	}
	return strings.Join(words, " ")
}

// parseOutputLimits reads a class, two numbers of bytes and a number of seconds, again and again. The
// classes that are not named keep their limits. The texts are Redis's.
func parseOutputLimits(value string) (set change, fault string) {
	words := strings.Split(value, " ")
	if value == "" {
		words = nil
	}
	if len(words)%4 != 0 {
		return nil, "Wrong number of arguments in buffer limit configuration."
	}
	var limits [len(clientClasses)]*outputLimit
	for ; len(words) > 0; words = words[4:] {
		name := strings.ToLower(words[0])
		if name == "replica" {
			name = "slave"
		}
		class := slices.Index(clientClasses[:], name)
		if class < 0 {
			return nil, "Invalid client class specified in buffer limit configuration."
		}
		hard, ok1 := command.ParseMemory([]byte(words[1]))
		soft, ok2 := command.ParseMemory([]byte(words[2]))
		seconds, ok3 := command.ParseInt([]byte(words[3]))
		if !ok1 || !ok2 || !ok3 || seconds < 0 || seconds > math.MaxInt32 {
			return nil, "Error in hard, soft or soft_seconds setting in buffer limit configuration."
		}
		limits[class] = &outputLimit{hard, soft, seconds}
	}
	return func(s *settings) {
		for class, l := range limits {
			if l != nil {
				s.output[class].Store(l)
			}
		}
	}, ""
}

// outputHard is how many bytes of replies a client may make the router hold. The limit that is set
// cannot be above the node's own.
func (r *Router) outputHard() int {
	if hard := r.settings.output[normalClients].Load().hard; hard > 0 {
		return int(min(max(hard, leastOutput), int64(r.lim.OutputHardBytes)))
	}
	return r.lim.OutputHardBytes
}

// outputPause is how many bytes of replies may wait for a client before the router reads nothing more
// from it. It is well below the hard limit, so that a client that reads its replies does not come there.
func (r *Router) outputPause() int { return min(r.lim.OutputSoftBytes, r.outputHard()/2) }

// outputHard is how many bytes of replies a client may make the router hold. The limit that is set
// cannot be above the node's own.
func (s *shared) outputHard() int {
	if hard := s.settings.output[normalClients].Load().hard; hard > 0 {
		return int(min(max(hard, leastOutput), int64(s.lim.OutputHardBytes)))
	}
	return s.lim.OutputHardBytes
}

// outputPause is how many bytes of replies may wait for a client before the router reads nothing more
// from it. It is well below the hard limit, so that a client that reads its replies does not come there.
func (s *shared) outputPause() int { return min(s.lim.OutputSoftBytes, s.outputHard()/2) }
