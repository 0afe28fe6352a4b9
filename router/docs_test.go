package router

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"millrace/command"
	"millrace/command/usage"
)

var rewrite = flag.Bool("rewrite", false, "rewrite docs/reference/commands.md from the command table and testdata/commands.txt")

const commandsPage = "../docs/reference/commands.md"

// TestCommandsPage fails when docs/reference/commands.md differs from the page that is made from the
// command table, the notes in testdata/commands.txt and the text in testdata/examples.md.
func TestCommandsPage(t *testing.T) {
	page := commandsMarkdown(t)
	if *rewrite {
		if err := os.WriteFile(commandsPage, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	have, err := os.ReadFile(commandsPage)
	if err != nil {
		t.Fatal(err)
	}
	if string(have) != page {
		t.Errorf("%s is stale: run make docs", commandsPage)
	}
}

// commandNotes reads testdata/commands.txt: the names of commands, each with notes indented
// under it. "#" begins a comment.
func commandNotes(t *testing.T) map[string]string {
	f, err := os.Open("testdata/commands.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	out := make(map[string]string)
	last := ""
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		l := lines.Text()
		switch {
		case l == "" || l[0] == '#':
		case l[0] == ' ':
			out[last] = strings.TrimSpace(out[last] + " " + strings.TrimSpace(l))
		default:
			if _, twice := out[l]; twice {
				t.Errorf("testdata/commands.txt names %s twice", l)
			}
			out[l] = ""
			last = l
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return out
}

// usageOf returns a command's name in capitals and its arguments.
func usageOf(t *testing.T, cmd *command.Command) string {
	args, err := usage.Parse(cmd.Usage)
	if err != nil {
		t.Errorf("%s: %v", cmd.Name, err)
	}
	return strings.TrimSpace(strings.ToUpper(strings.ReplaceAll(cmd.Name, "|", " ")) + " " + usage.Text(args))
}

// pageGroups are the sections of the page: the groups of COMMAND DOCS.
var pageGroups = []struct{ group, title string }{
	{"stream", "Streams"}, {"generic", "Keys"}, {"string", "Strings"}, {"bitmap", "Bits"}, {"hyperloglog", "HyperLogLogs"}, {"hash", "Hashes"}, {"list", "Lists"}, {"set", "Sets"}, {"sorted-set", "Sorted sets"}, {"transactions", "Transactions"}, {"connection", "Connections"},
	{"cluster", "Cluster"}, {"server", "Server"}, {"scripting", "Scripts"},
	{"pubsub", "Publish and subscribe"},
}

// absent are commands of Redis that Millrace answers as unknown, with the reason.
var absent = []absentCommands{
	{"HRANDFIELD", "no use of it is known; HSCAN and HKEYS name the fields"},
	{"ZRANDMEMBER ZLEXCOUNT ZREMRANGEBYLEX", "no use of them is known; ZRANGE with BYLEX names the members of a range"},
	{"SETBIT GETBIT BITCOUNT BITOP BITPOS", "BITFIELD reads and writes bits"},
	{
		"GEOADD GEODIST GEOHASH GEOPOS GEOSEARCH GEOSEARCHSTORE GEORADIUS GEORADIUS_RO GEORADIUSBYMEMBER GEORADIUSBYMEMBER_RO",
		"no geospatial commands",
	},
	{"VADD VCARD VDIM VEMB VGETATTR VINFO VISMEMBER VLINKS VRANDMEMBER VRANGE VREM VSETATTR VSIM", "no vector sets"},
	{"HOTKEYS CLUSTER|SLOT-STATS", "`millrace hotkeys` names the busiest keys"},
	{"CLUSTER|MIGRATION CLUSTER|SYNCSLOTS SFLUSH TRIMSLOTS", "the cluster moves its shards itself"},
	{"RESTORE-ASKING PFDEBUG PFSELFTEST", "nothing here to use them on"},
}

// absentFeatures follows the table of the absent commands.
const absentFeatures = `
These parts of Redis are missing too:

| Part | What needs it |
|---|---|
| keyspace events | Spring Data Redis's repositories, to remove expired objects from their indexes, and Spring Session's indexed sessions. Its default sessions need none |
| modules | the commands with a dot, such as JSON.SET, FT.SEARCH, TS.ADD and BF.ADD, and so the queries of Redis OM |
`

// TestEachCommandOfRedisIsListed fails if the page says nothing about a command of the version that we report.
func TestEachCommandOfRedisIsListed(t *testing.T) {
	names, err := os.ReadFile("testdata/redis-" + RedisVersion + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	r := &Router{}
	r.table, r.handlers = buildTable()
	listed := make(map[string]bool)
	for _, a := range slices.Concat(absentData, absent) {
		for name := range strings.FieldsSeq(strings.ToLower(a.names)) {
			listed[name] = true
		}
	}
	for line := range strings.Lines(string(names)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		for name := range strings.FieldsSeq(line) {
			container, _, _ := strings.Cut(name, "|")
			isAbsent := listed[name] || listed[container]
			if r.named([]byte(name)) == nil && !isAbsent {
				t.Errorf("%s is neither in the command table nor in the list of absent commands", name)
			}
		}
	}
}

func commandsMarkdown(t *testing.T) string {
	t.Helper()
	r := &Router{}
	r.table, r.handlers = buildTable()
	texts := commandNotes(t)
	var b strings.Builder
	b.WriteString("# Commands\n\n<!-- Made by `make docs` from the command table, router/testdata/commands.txt and router/testdata/examples.md. -->\n\n" +
		"Every command that a client may send, with its differences from Redis " + RedisVersion + " (for newer commands, from the\n" +
		"documentation of Redis). Where the last column is empty, replies and error texts are the same as in Redis; `test/compat`\n" +
		"compares them with live servers. *Since* is the version of Redis that introduced the command, or that of Millrace for its own.\n\n" +
		"A limit of 128 MiB for the memory of a reply is lower on a node with little memory: an eighth of `--memory`, which is\n" +
		"64 MiB by default.\n")
	for _, cmd := range r.sorted() {
		if !slices.ContainsFunc(pageGroups, func(g struct{ group, title string }) bool { return g.group == cmd.Group }) {
			t.Errorf("%s is missing from the page, because pageGroups has no row for its group %q", cmd.Name, cmd.Group)
		}
	}
	seen := make(map[string]bool)
	for _, g := range pageGroups {
		fmt.Fprintf(&b, "\n## %s\n\n| Command | Since | Status | Notes |\n|---|---|---|---|\n", g.title)
		for _, cmd := range r.sorted() {
			if cmd.Group != g.group {
				continue
			}
			list := cmd.Subcommands
			if len(list) == 0 || r.handlers[cmd] != nil {
				list = append([]*command.Command{cmd}, list...)
			}
			for _, one := range list {
				name := one.Name
				notes := texts[name]
				seen[name] = true
				row := usageOf(t, one)
				fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", strings.ReplaceAll(row, "|", `\|`), one.Since, statusOf(one, notes), notesOf(one, notes))
			}
		}
	}
	for name := range texts {
		if !seen[name] {
			t.Errorf("testdata/commands.txt names %s, which is not in the command table", name)
		}
	}
	examples, err := os.ReadFile("testdata/examples.md")
	if err != nil {
		t.Fatal(err)
	}
	b.Write(examples)
	b.WriteString("\n## Not there\n\nThese, and every other name, are answered with Redis's `ERR unknown command` or `ERR unknown subcommand`; the connection lives on.\n\n" +
		"| Commands | Why |\n|---|---|\n")
	for _, a := range slices.Concat(absentData, absent) {
		names := strings.Fields(a.names)
		for _, n := range names {
			if r.named([]byte(n)) != nil {
				t.Errorf("%s is both in the command table and in the list of absent commands", n)
			}
		}
		fmt.Fprintf(&b, "| `%s` | %s |\n", strings.ReplaceAll(strings.Join(names, "` `"), "|", " "), a.why)
	}
	b.WriteString(absentFeatures)
	return b.String()
}

// statusWords are the first words in the summaries of commands that do less than in Redis.
var statusWords = []string{"Refused", "Accepted", "Answered"}

// statusOf returns the Status of a command: how it compares with the command of Redis.
func statusOf(cmd *command.Command, notes string) string {
	word, _, _ := strings.Cut(cmd.Summary, " ")
	word = strings.TrimRight(word, ":;,")
	container, _, _ := strings.Cut(cmd.Name, "|")
	switch {
	case cmd.Since == command.OwnSince, container == "millrace", container == "xpart":
		return "Millrace's own"
	case slices.Contains(statusWords, word):
		return strings.ToLower(word)
	case notes != "":
		return "differs"
	}
	return "as in Redis"
}

// notesOf returns the Notes on a command. If its summary begins with one of statusWords, the
// rest of the summary gives the reason and comes first.
func notesOf(cmd *command.Command, notes string) string {
	for _, word := range statusWords {
		if rest, ok := strings.CutPrefix(cmd.Summary, word); ok {
			rest = strings.TrimLeft(rest, ":;, ")
			if rest != "" {
				rest = strings.ToUpper(rest[:1]) + rest[1:]
			}
			notes = strings.TrimSpace(rest + " " + notes)
		}
	}
	return strings.ReplaceAll(notes, "|", `\|`)
}
