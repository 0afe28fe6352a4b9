package router

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"millrace/internal/protocol/command"
	"millrace/internal/protocol/command/usage"
)

var rewrite = flag.Bool("rewrite", false, "rewrite docs/reference/commands.md from the command table and testdata/commands.txt")

const commandsPage = "../docs/reference/commands.md"

// TestCommandsPage fails when docs/reference/commands.md differs from the page that is made from the
// command table and the notes in testdata/commands.txt.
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

// commandsIntro is the beginning of the page.
const commandsIntro = "# Commands\n\n<!-- Made by `make docs` from the command table and router/testdata/commands.txt. -->\n\n" +
	"This page lists every command with its differences from Redis " + RedisVersion + ", or for newer commands from the documentation of Redis.\n" +
	"A command without a note has the replies and error texts of Redis, except that help texts and reports have other words. [The general limits](limits.md)\n" +
	"of names, values, arguments and replies apply too. Millrace also has [extensions](extensions.md) and [commands of its own](#commands-that-redis-lacks).\n"

func commandsMarkdown(t *testing.T) string {
	t.Helper()
	r := &Router{}
	r.table, r.handlers = buildTable()
	texts := commandNotes(t)
	var b strings.Builder
	b.WriteString(commandsIntro)
	for _, cmd := range r.sorted() {
		if !slices.ContainsFunc(pageGroups, func(g struct{ group, title string }) bool { return g.group == cmd.Group }) {
			t.Errorf("%s is missing from the page, because pageGroups has no row for its group %q", cmd.Name, cmd.Group)
		}
	}
	var refused []absentCommands
	var own strings.Builder
	for _, g := range pageGroups {
		fmt.Fprintf(&b, "\n## %s\n\n| Command | Notes |\n|---|---|\n", g.title)
		for _, cmd := range r.commandsOf(g.group) {
			syntax, notes := usageOf(t, cmd), notesOf(cmd, texts[cmd.Name])
			delete(texts, cmd.Name)
			row := fmt.Sprintf("| `%s` | %s |\n", strings.ReplaceAll(syntax, "|", `\|`), notes)
			switch why, isRefused := strings.CutPrefix(notes, "Refused: "); {
			case isRefused:
				refused = withCommand(refused, strings.ToUpper(cmd.Name), strings.TrimSuffix(why, "."))
			case isOwn(cmd):
				own.WriteString(row)
			default:
				b.WriteString(row)
			}
		}
	}
	b.WriteString("\n## Commands that Redis lacks\n\n| Command | Meaning |\n|---|---|\n" + own.String())
	for name := range texts {
		t.Errorf("testdata/commands.txt names %s, which is not in the command table", name)
	}
	b.WriteString("\n## Refused\n\nMillrace knows these commands, and answers them with an error.\n")
	writeReasons(&b, refused)
	b.WriteString("\n## Not there\n\nThese, and every other name, are answered with Redis's `ERR unknown command` or `ERR unknown subcommand`; the connection lives on.\n")
	missing := slices.Concat(absentData, absent)
	for _, a := range missing {
		for n := range strings.FieldsSeq(a.names) {
			if r.named([]byte(n)) != nil {
				t.Errorf("%s is both in the command table and in the list of absent commands", n)
			}
		}
	}
	writeReasons(&b, missing)
	b.WriteString(absentFeatures)
	return b.String()
}

// commandsOf returns the commands and subcommands of a group, without the containers that do nothing by themselves.
func (r *Router) commandsOf(group string) []*command.Command {
	var list []*command.Command
	for _, cmd := range r.sorted() {
		if cmd.Group != group {
			continue
		}
		if len(cmd.Subcommands) == 0 || r.handlers[cmd] != nil {
			list = append(list, cmd)
		}
		list = append(list, cmd.Subcommands...)
	}
	return list
}

// withCommand adds a command to the row that has its reason, or else to a new row.
func withCommand(rows []absentCommands, name, why string) []absentCommands {
	i := slices.IndexFunc(rows, func(a absentCommands) bool { return a.why == why })
	if i < 0 {
		return append(rows, absentCommands{name, why})
	}
	rows[i].names += " " + name
	return rows
}

// writeReasons writes a table of commands that Millrace does not serve.
func writeReasons(b *strings.Builder, rows []absentCommands) {
	b.WriteString("\n| Commands | Why |\n|---|---|\n")
	for _, a := range rows {
		fmt.Fprintf(b, "| `%s` | %s |\n", strings.ReplaceAll(strings.Join(strings.Fields(a.names), "` `"), "|", " "), a.why)
	}
}

// statusWords are the first words in the summaries of commands that do less than in Redis.
var statusWords = []string{"Refused", "Accepted", "Answered"}

// isOwn reports whether Redis lacks the command.
func isOwn(cmd *command.Command) bool {
	container, _, _ := strings.Cut(cmd.Name, "|")
	return cmd.Since == command.OwnSince || container == "millrace" || container == "xpart"
}

// notesOf returns the Notes on a command. Its summary comes first if Redis lacks the command, or if the summary
// begins with one of statusWords.
func notesOf(cmd *command.Command, notes string) string {
	if isOwn(cmd) || slices.ContainsFunc(statusWords, func(word string) bool { return strings.HasPrefix(cmd.Summary, word) }) {
		notes = strings.TrimSpace(cmd.Summary + " " + notes)
	}
	return strings.ReplaceAll(notes, "|", `\|`)
}
