package configfile

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/base/textfile"
	"millrace/resp"
)

// directive is a line of a redis.conf.
type directive struct {
	name string // in lower case
	args []string
	line int
}

// directiveForm matches a name and its arguments. No line of a YAML mapping begins like that.
var directiveForm = regexp.MustCompile(`^([A-Za-z][\w.-]{0,63})[ \t]+([^:=\s].*|::.*|[:=]\S.*)$`)

// redisDirectives returns the directives of text, or nil if it is no redis.conf.
func redisDirectives(text string) []directive {
	var all []directive
	known, number := false, 0
	for line := range strings.Lines(text) {
		number++
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		m := directiveForm.FindStringSubmatch(line)
		if m == nil || len(all) == maxValues {
			return nil
		}
		d := directive{name: strings.ToLower(m[1]), args: []string{m[2]}, line: number}
		if words, ok := resp.SplitInline([]byte(m[2])); ok && len(words) > 0 {
			d.args = nil
			for _, w := range words {
				d.args = append(d.args, string(w))
			}
		}
		known = known || slices.Contains(translated, d.name) || remarkOn(d.name) != nil
		all = append(all, d)
	}
	if !known {
		return nil
	}
	return all
}

// UserLines returns the user directives of a redis.conf as an ACL file, each in its old line. It returns any other text
// unchanged, so that a mistyped line of an ACL file is not skipped.
func UserLines(text string) (string, error) {
	directives := redisDirectives(text)
	if !configuresServer(directives) {
		return text, checkFalseSpaces(text)
	}
	lines := make([]string, directives[len(directives)-1].line)
	for _, d := range directives {
		if d.name != "user" {
			continue
		}
		for _, arg := range d.args {
			if strings.ContainsAny(arg, "\r\n") || strings.ContainsAny(arg, " \t") && arg[0] != '(' {
				return "", fmt.Errorf("line %d: a quote is not closed, or a rule has a space; give such a password as #HASH", d.line)
			}
		}
		lines[d.line-1] = "user " + strings.Join(d.args, " ")
	}
	return strings.Join(lines, "\n"), nil
}

// configuresServer reports whether directives has one of Redis's that an ACL file cannot have.
func configuresServer(directives []directive) bool {
	return slices.ContainsFunc(directives, func(d directive) bool {
		return d.name != "user" && (slices.Contains(translated, d.name) || remarkOn(d.name) != nil)
	})
}

// checkFalseSpaces returns an error if only false spaces keep text from being a redis.conf.
func checkFalseSpaces(text string) error {
	if !configuresServer(redisDirectives(textfile.PlainSpaces(text))) {
		return nil
	}
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		isBroken := !strings.HasPrefix(line, "#") && !directiveForm.MatchString(line)
		if space := textfile.FirstFalseSpace(line); isBroken && space != "" {
			return fmt.Errorf("line %d has %s: type it again with plain spaces", i+1, space)
		}
	}
	return nil
}

// The directives that become settings. Those in sameInRedis keep their names and values.
var (
	sameInRedis = strings.Fields("tls-port tls-cert-file tls-key-file tls-ca-cert-file tls-auth-clients")
	translated  = append(strings.Fields(`dir bind port requirepass maxmemory loglevel tls-cluster tls-replication enable-debug-command
		cluster-announce-ip cluster-announce-hostname cluster-announce-port`), sameInRedis...)
)

// The headings of the directives that do not become settings.
const (
	byCommand    = "Set by a command, once the node runs"
	unnecessary  = "Unnecessary"
	noEquivalent = "No equivalent"
)

// A remark says what becomes of some directives. A name that ends with a hyphen is a prefix.
type remark struct{ heading, names, text string }

var remarks = []remark{
	{byCommand, "aclfile user", "millrace acl load FILE reads the lines that begin with user"},
	{byCommand, "maxclients timeout slowlog- latency-monitor-threshold acllog-max-len client-output-buffer-limit",
		"millrace config set NAME VALUE --all, which holds until a node stops"},
	{byCommand, "stream-node- stream-idmp-", "millrace config set NAME VALUE"},
	{unnecessary, "appendonly appendfsync appendfilename appenddirname aof- auto-aof- no-appendfsync-on-rewrite", "every write is synced to a log"},
	{unnecessary, "save dbfilename rdbcompression rdbchecksum rdb- stop-writes-on-bgsave-error", "all data is on disk; millrace backup makes copies"},
	{unnecessary, "daemonize supervised pidfile", "the server stays in the foreground, and notifies systemd"},
	{unnecessary, "logfile syslog-", "the log goes to standard error"},
	{unnecessary, "protected-mode", "without a password, only clients on this machine are served"},
	{unnecessary, "replicaof slaveof masterauth masteruser primaryauth primaryuser repl- replica- slave- min-replicas- min-slaves- cluster-",
		"nodes form a cluster with join, bootstrap-expect and cluster-secret-file"},
	{unnecessary, "hz dynamic-hz io-threads io-threads- tcp- lazyfree- activerehashing activedefrag active- jemalloc- hash-max- list- set-max- zset-max- hll-",
		"they tune the internals of Redis"},
	{noEquivalent, "maxmemory-policy maxmemory-samples", "nothing is evicted; stream-policies bounds streams"},
	{noEquivalent, "databases", "there are always 16"},
	{noEquivalent, "rename-command", "take the command from its users with millrace acl set"},
	{noEquivalent, "unixsocket unixsocketperm", "clients connect by TCP"},
	{noEquivalent, "include", "give that file to millrace config check too"},
	{noEquivalent, "loadmodule notify-keyspace-events lua-time-limit", "there are no modules or keyspace events, and a budget ends scripts"},
}

// remarkOn returns the remark on a directive, or nil.
func remarkOn(name string) *remark {
	for i := range remarks {
		for n := range strings.FieldsSeq(remarks[i].names) {
			if n == name || strings.HasSuffix(n, "-") && strings.HasPrefix(name, n) {
				return &remarks[i]
			}
		}
	}
	return nil
}

// adviseOnRedis returns a sentence, and below it a YAML file that does what the directives do. It
// prints the values of translated directives only, and never that of requirepass.
func adviseOnRedis(directives []directive) string {
	conf := redisConf{}
	others := map[*remark][]string{} // names of directives; nil: there is no remark on them
	for _, d := range directives {
		_, seen := conf[d.name]
		if conf[d.name] = d; !seen && !slices.Contains(translated, d.name) {
			r := remarkOn(d.name)
			others[r] = append(others[r], d.name)
		}
	}
	lines := append([]string{"this is a redis.conf, but Millrace reads YAML. These settings are equivalent:", ""}, conf.settings()...)
	for _, heading := range []string{byCommand, unnecessary, noEquivalent} {
		var below []string
		for i := range remarks {
			if r := &remarks[i]; r.heading == heading && others[r] != nil {
				below = append(below, "#   "+strings.Join(others[r], ", ")+": "+r.text)
			}
		}
		if heading == noEquivalent && others[nil] != nil {
			below = append(below, "#   "+strings.Join(others[nil], ", "))
		}
		if below != nil {
			lines = append(append(lines, "", "# "+heading+":"), below...)
		}
	}
	return strings.Join(lines, "\n")
}

// redisConf has the last directive of each name, which is the one that counts in Redis.
type redisConf map[string]directive

// value returns the first argument of a directive, or "".
func (c redisConf) value(name string) string {
	if d, ok := c[name]; ok {
		return d.args[0]
	}
	return ""
}

var logLevels = map[string]string{"debug": "debug", "verbose": "info", "notice": "info", "warning": "warn", "nothing": "error"}

// settings returns the lines of YAML for the translated directives.
func (c redisConf) settings() (lines []string) {
	add := func(name, value, comment string) {
		if value == "" {
			return
		}
		if comment != "" {
			comment = "  # " + comment
		}
		lines = append(lines, name+": "+scalar(value)+comment)
	}
	is := func(name, word string) bool { return strings.EqualFold(c.value(name), word) }
	add("data", cmp.Or(c.value("dir"), "./data"), "must be empty at first; millrace import copies the data of Redis")
	host, comment := c.host()
	if port := cmp.Or(c.value("port"), "6379"); port == "0" {
		add("client-addr", net.JoinHostPort(host, "6379"), comment)
		add("port", "0", "")
	} else {
		add("client-addr", net.JoinHostPort(host, port), comment)
	}
	if c.value("requirepass") != "" {
		add("requirepass-file", "./password", fmt.Sprintf("put the password of line %d into this file, with mode 600", c["requirepass"].line))
	}
	if !is("maxmemory", "0") {
		add("memory", c.value("maxmemory"), "the budget of the process; the data is on disk, and may be larger")
	}
	add("log-level", logLevels[strings.ToLower(c.value("loglevel"))], "")
	announced := cmp.Or(c.value("cluster-announce-hostname"), c.value("cluster-announce-ip"))
	if port := c.value("cluster-announce-port"); port != "" && port != "0" {
		announced = net.JoinHostPort(announced, port)
	}
	add("advertise-client", announced, "")
	for _, name := range sameInRedis {
		add(name, c.value(name), "")
	}
	if is("tls-cluster", "yes") || is("tls-replication", "yes") {
		add("peer-tls", "yes", "")
	}
	if is("enable-debug-command", "yes") {
		add("enable-debug", "yes", "")
	}
	return lines
}

// host returns the one host of bind to listen on. It prefers one that other machines can reach.
func (c redisConf) host() (host, comment string) {
	var hosts []string
	for _, h := range c["bind"].args {
		h = strings.TrimPrefix(h, "-") // Redis skips such an address if the machine lacks it
		hosts = append(hosts, cmp.Or(map[string]string{"*": "0.0.0.0", "::*": "::"}[h], h))
	}
	switch len(hosts) {
	case 0:
		return "127.0.0.1", "write 0.0.0.0 to listen on all addresses, as Redis does without bind"
	case 1:
		return hosts[0], ""
	}
	outer := slices.IndexFunc(hosts, func(h string) bool { return h != "localhost" && !net.ParseIP(h).IsLoopback() })
	return hosts[max(outer, 0)], "a node listens on one of the addresses of bind, or with 0.0.0.0 on all"
}

var plainScalar = regexp.MustCompile(`^[\w./]([\w./:-]*[\w./])?$`)

// scalar returns text as a value of YAML.
func scalar(text string) string {
	if plainScalar.MatchString(text) && !strings.EqualFold(text, "null") {
		return text
	}
	return strconv.QuoteToASCII(text)
}
