package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/settings"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the pages in docs/reference that are made from the flags")

// TestReference fails when a page differs from the commands and flags of the program.
func TestReference(t *testing.T) {
	for name, page := range map[string]string{"settings.md": settingsPage(), "cli.md": cliPage()} {
		file := "../../docs/reference/" + name
		if *rewrite {
			if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if have, err := os.ReadFile(file); string(have) != page {
			t.Errorf("docs/reference/%s is stale: run make docs (%v)", name, err)
		}
	}
}

const madeFromFlags = "<!-- Made by `make docs` from the flags in cmd/millrace. -->\n\n"

func settingsPage() string {
	var b strings.Builder
	b.WriteString("# Settings\n\n" + madeFromFlags +
		"`millrace server` reads these settings when it starts. It takes each one from the first of these places that has it:\n\n" +
		"1. a flag: `--client-addr 10.0.0.1:6379`\n" +
		"2. the environment: `MILLRACE_CLIENT_ADDR=10.0.0.1:6379`\n" +
		"3. the YAML file that `--config` names: `client-addr: 10.0.0.1:6379`\n" +
		"4. the default\n\n" +
		"An unknown name or a wrong value ends the start with exit code 2. `millrace config check` finds such mistakes without a start, and\n" +
		"`millrace config print` shows the result of all four places. [Parameters](parameters.md) can change while a node runs.\n\n" +
		"A variable such as `OPTIONAL_MILLRACE_AUTO_REPLACE` is ignored by a release that lacks the setting, so it suits a deployment that may be rolled back.\n")
	fs := pflag.NewFlagSet("server", pflag.ContinueOnError)
	settings.AddFlags(fs)
	writeFlags(&b, visibleFlags(fs))
	return b.String() + settingsFiles
}

// settingsFiles is the end of the page of settings. It has ' for each backtick.
var settingsFiles = strings.ReplaceAll(`
## The YAML file

The file is one document with a line 'name: value' for each setting. A name may be in any letter case, and have '_' for '-'. A value is written
as for its flag: 'memory: 1gb', 'enable-flush: yes', 'data: ~/millrace'. Text stays as it is written, so 'requirepass: 007' keeps its zeros.

'millrace config check --config redis.conf' refuses a file of Redis with exit code 2, and prints the equivalent YAML on standard error, without the password.
It also lists the directives that are unnecessary or have no equivalent.

## Encodings of files

Settings, passwords, tokens, certificates, keys, users and rules may be in UTF-8, or in UTF-16 with a byte order mark, and may have
any line ends. Another file is refused with its name and the line. Each kind has [a limit of size](limits.md#files).

Blanks at both ends of a password or a token do not count.

The cluster secret may also be raw bytes, in one or two lines of at least 16 bytes each. Give all nodes the same file, because a byte order mark can count as part of the secret.
`, "'", "`")

// frequentFlags has a noun, a verb and a flag of that verb for each flag that the page explains only at its top.
var frequentFlags = [][]string{{"backup", "restore", "at"}, {"stream", "delete", "dry-run"}, {"backup", "restore", "identity"}, {"stream", "list", "watch"}}

func cliPage() string {
	root := rootCommand()
	root.InitDefaultCompletionCmd()
	fs := pflag.NewFlagSet("common", pflag.ContinueOnError)
	new(cli.Operator).Flags(fs)
	p := cliWriter{common: visibleFlags(fs)}
	for _, at := range frequentFlags {
		cmd, _, _ := root.Find(at[:2])
		p.frequent = append(p.frequent, cmd.Flags().Lookup(at[2]))
	}
	p.WriteString("# All subcommands\n\n" + madeFromFlags +
		"This page has the help of each subcommand of `millrace`. [The command line](command-line.md) explains addresses, contexts and output.\n\n" +
		"## Common flags\n\nEach subcommand takes these flags, unless its section says otherwise. A row in its own table replaces the row here.\n")
	writeFlags(&p.Builder, p.common)
	p.WriteString("\nA subcommand takes these flags only if its usage names them:\n")
	writeFlags(&p.Builder, p.frequent)
	for _, cmd := range root.Commands() {
		p.writeCommand(cmd)
	}
	return p.String()
}

// cliWriter writes the page of subcommands. The flags that many of them share stand once, at its top.
type cliWriter struct {
	strings.Builder
	common   []*pflag.Flag // of each subcommand that talks to a cluster
	frequent []*pflag.Flag // of many subcommands, whose usage lines name them
}

// writeCommand writes a section for cmd, and one for each of its verbs.
func (p *cliWriter) writeCommand(cmd *cobra.Command) {
	path := cmd.CommandPath()
	fmt.Fprintf(p, "\n%s %s\n", strings.Repeat("#", len(strings.Fields(path))), path)
	if cmd.Name() == "completion" { // its texts are cobra's
		p.WriteString("\nPrint the completion script for a shell. `millrace completion --help` lists the shells.\n")
		return
	}
	p.writeHelp(cmd)
	if !cmd.HasSubCommands() || cmd.HasFlags() {
		p.writeOwnFlags(cmd)
	}
	for _, verb := range cmd.Commands() {
		p.writeCommand(verb)
	}
}

// writeHelp writes the summary of cmd, its usage unless that only repeats the heading, and the rest of its help.
func (p *cliWriter) writeHelp(cmd *cobra.Command) {
	fmt.Fprintf(p, "\n%s.\n", escapeText(cmd.Short))
	if cmd.HasSubCommands() {
		return
	}
	usage := strings.TrimSuffix(cmd.UseLine(), " [flags]")
	for _, f := range visibleFlags(cmd.Flags()) {
		if !hasFlag(p.frequent, f) {
			continue
		}
		value, _ := pflag.UnquoteUsage(f)
		if f.NoOptDefVal != "" {
			value = ""
		}
		usage += " [" + strings.TrimSpace("--"+f.Name+" "+value) + "]"
	}
	if usage != cmd.CommandPath() {
		fmt.Fprintf(p, "\n`%s`\n", usage)
	}
	more := strings.TrimLeft(strings.TrimPrefix(cmd.Long, cmd.Short+"."), " ") + "\n\n" + cmd.Example
	if more = strings.Trim(more, "\n"); more != "" {
		fmt.Fprintf(p, "\n```text\n%s\n```\n", more)
	}
}

// writeOwnFlags writes the flags of cmd that neither the top of the page nor the section of its parent explains.
func (p *cliWriter) writeOwnFlags(cmd *cobra.Command) {
	all := visibleFlags(cmd.Flags())
	if cmd.Flags().Lookup("bootstrap-expect") != nil {
		p.WriteString("\nIts only flags are the [settings](settings.md).\n")
		return
	}
	if !slices.ContainsFunc(all, func(f *pflag.Flag) bool { return f.Name == "yes" && hasFlag(p.common, f) }) {
		p.WriteString("\nIt does not take the common flags.\n")
	}
	var own []*pflag.Flag
	var inherited []string
	for _, f := range all {
		switch {
		case hasFlag(p.common, f), hasFlag(p.frequent, f):
		case f.Name == "timeout" && f.DefValue == "0":
			p.WriteString("\nIts `--timeout` is off by default.\n")
		case hasFlag(visibleFlags(cmd.Parent().Flags()), f):
			inherited = append(inherited, "`--"+f.Name+"`")
		default:
			own = append(own, f)
		}
	}
	if len(inherited) > 0 {
		fmt.Fprintf(p, "\nIt takes these flags of `%s`: %s.\n", cmd.Parent().CommandPath(), strings.Join(inherited, ", "))
	}
	writeFlags(&p.Builder, own)
}

// visibleFlags returns the flags of fs that the help shows.
func visibleFlags(fs *pflag.FlagSet) []*pflag.Flag {
	var flags []*pflag.Flag
	fs.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			flags = append(flags, f)
		}
	})
	return flags
}

// hasFlag reports whether one of flags has the name, the meaning and the default of f.
func hasFlag(flags []*pflag.Flag, f *pflag.Flag) bool {
	return slices.ContainsFunc(flags, func(g *pflag.Flag) bool { return g.Name == f.Name && g.Usage == f.Usage && g.DefValue == f.DefValue })
}

// writeFlags writes a table of flags, or nothing if there is none.
func writeFlags(b *strings.Builder, flags []*pflag.Flag) {
	if len(flags) > 0 {
		b.WriteString("\n| flag | default | meaning |\n|---|---|---|\n")
	}
	for _, f := range flags {
		value, usage := pflag.UnquoteUsage(f)
		name, preset := strings.TrimSpace("--"+f.Name+" "+value), "`"+f.DefValue+"`"
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if f.DefValue == "" || f.DefValue == "[]" || f.DefValue == "false" {
			preset = ""
		}
		fmt.Fprintf(b, "| `%s` | %s | %s |\n", name, preset, escapeText(usage))
	}
}

// escapeText protects a help text from Markdown.
var escapeText = strings.NewReplacer("|", `\|`, "*", `\*`, "<", "&lt;").Replace
