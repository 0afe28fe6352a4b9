package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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
	serverFlags(fs)
	writeFlags(&b, fs, func(*pflag.Flag) bool { return true })
	return b.String() + settingsFiles
}

// settingsFiles is the end of the page of settings. It has ' for each backtick.
var settingsFiles = strings.ReplaceAll(`
## The YAML file

The file is one document with a line 'name: value' for each setting. A name may be in any letter case, and have '_' for '-'. A value is written
as for its flag: 'memory: 1gb', 'enable-flush: yes', 'data: ~/millrace'. Text stays as it is written, so 'requirepass: 007' keeps its zeros.
A second document, a duplicate name and a tab as indentation are refused with their line.

'millrace config check --config redis.conf' refuses a file of Redis with exit code 2, and prints the equivalent YAML on standard error, without the password.
It also lists the directives that are unnecessary or have no equivalent.

## Encodings of files

Settings, passwords, tokens, certificates, keys, users and rules may be in UTF-8 or UTF-16, with or without a byte order mark, and with
any line ends. Each kind has [a limit of size](limits.md#files).

| file | special case |
|---|---|
| a password or a token | Bytes that are not such text count as they are. Blanks at both ends do not count. |
| '--requirepass-file' with a byte order mark | The node accepts the password with and without the mark, because a client may read the same file. |
| the cluster secret | A byte order mark is part of the secret, so all nodes need the same bytes. The server and 'config check' warn of it. |
`, "'", "`")

func cliPage() string {
	var b strings.Builder
	b.WriteString("# All subcommands\n\n" + madeFromFlags +
		"This page has the help of each subcommand of `millrace`. [The command line](command-line.md) explains addresses, contexts and output.\n\n" +
		"## Common flags\n\nMost subcommands that talk to a cluster take these flags.\n")
	common := pflag.NewFlagSet("common", pflag.ContinueOnError)
	new(operator).flags(common)
	writeFlags(&b, common, func(*pflag.Flag) bool { return true })
	root := rootCommand()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		writeCommand(&b, cmd, common)
	}
	return b.String()
}

// writeCommand writes a section for cmd, and one for each of its verbs.
func writeCommand(b *strings.Builder, cmd *cobra.Command, common *pflag.FlagSet) {
	path := cmd.CommandPath()
	fmt.Fprintf(b, "\n%s %s\n\n%s.\n", strings.Repeat("#", len(strings.Fields(path))), path, escapeText(cmd.Short))
	if cmd.Name() == "completion" {
		b.WriteString("`millrace completion --help` lists the shells.\n") // the texts below it are cobra's
		return
	}
	if !cmd.HasSubCommands() {
		fmt.Fprintf(b, "\n```text\n%s\n```\n", strings.TrimSpace(cmd.UseLine()+"\n\n"+cmd.Long+"\n\n"+cmd.Example))
	}
	isCommon := func(f *pflag.Flag) bool {
		c := common.Lookup(f.Name)
		return c != nil && c.Usage == f.Usage && c.DefValue == f.DefValue
	}
	switch fs := cmd.Flags(); {
	case fs.Lookup("bootstrap-expect") != nil:
		b.WriteString("\nIts flags are the [settings](settings.md).\n")
	case fs.Lookup("yes") != nil && isCommon(fs.Lookup("yes")):
		b.WriteString("\nIt takes the [common flags](#common-flags).\n")
		writeFlags(b, fs, func(f *pflag.Flag) bool { return !isCommon(f) })
	default:
		writeFlags(b, fs, func(*pflag.Flag) bool { return true })
	}
	for _, verb := range cmd.Commands() {
		writeCommand(b, verb, common)
	}
}

// writeFlags writes a table of the flags that show accepts, or nothing if there is none.
func writeFlags(b *strings.Builder, fs *pflag.FlagSet, show func(*pflag.Flag) bool) {
	head := "\n| flag | default | meaning |\n|---|---|---|\n"
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || !show(f) {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name, preset := strings.TrimSpace("--"+f.Name+" "+value), "`"+f.DefValue+"`"
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if f.DefValue == "" || f.DefValue == "[]" {
			preset = ""
		}
		fmt.Fprintf(b, "%s| `%s` | %s | %s |\n", head, name, preset, escapeText(usage))
		head = ""
	})
}

// escapeText protects a help text from Markdown.
var escapeText = strings.NewReplacer("|", `\|`, "*", `\*`, "<", "&lt;").Replace
