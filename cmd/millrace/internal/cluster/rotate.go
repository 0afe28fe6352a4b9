package cluster

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/settings"
	"millrace/node"
)

// rotateTimeout is the default of --timeout, because people may have to copy files meanwhile.
const rotateTimeout = time.Hour

func secretRotateCommand() *cobra.Command {
	var r rotation
	status := false
	cmd := r.Command("rotate FILE...", "Replace the cluster secret while clients work, in three steps", func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cli.UsageError("%s needs the file with the cluster secret", cmd.CommandPath())
		}
		return nil
	}, func(ctx context.Context, cmd *cobra.Command, args []string) error {
		r.files = args
		if status {
			return r.show(ctx, cmd)
		}
		return r.run(ctx, cmd.OutOrStdout())
	})
	cmd.Long = `Replace the cluster secret while clients work, in three steps.

FILE is a copy of the nodes' --cluster-secret-file on this machine. The command changes it in each
step, and goes on when all nodes have read the change. If they do not share the file, copy it to each node
when the command says so. Name several files if several nodes on this machine have one each.

If the command ends early, start it again: it goes on where it was.`
	cmd.Flags().StringVar(&r.newFile, "new-secret-file", "", "`file` with the new secret; by default, one is made in FILE.new and removed at the end")
	cmd.Flags().BoolVar(&status, "status", false, "only show which secrets each node has read")
	r.Timeout = rotateTimeout
	cmd.Flags().Lookup("timeout").DefValue = rotateTimeout.String()
	return cmd
}

// A rotation replaces the cluster secret. Its state is in files, so that it can go on after a break.
type rotation struct {
	cli.Operator
	files   []string // all get the same content
	newFile string
	old     string // empty once no file has it any more
	fresh   string // the new secret; empty if there is none yet
}

// lastStep is the step after which only the new secret is left. In step 0 there is only the old one.
const lastStep = 3

// lines returns the content of the nodes' files after a step, or nil if it needs an unknown secret.
func (r *rotation) lines(step int) []string {
	lines := [][]string{{r.old}, {r.old, r.fresh}, {r.fresh, r.old}, {r.fresh}}[step]
	if slices.Contains(lines, "") {
		return nil
	}
	return lines
}

// stepNames say what a node does with the content of a step.
var stepNames = [...]string{
	"has the old secret alone",
	"uses the old secret and accepts the new one",
	"uses the new secret and accepts the old one",
	"has the new secret alone",
}

// stepFiles say what the file has in each step.
var stepFiles = [...]string{
	"",
	"the old secret and, below it, the new one",
	"the new secret and, below it, the old one",
	"the new secret alone",
}

// run takes the steps that are left.
func (r *rotation) run(ctx context.Context, out io.Writer) error {
	step, err := r.load(true)
	if err != nil {
		return err
	}
	file := strings.Join(r.files, ", ")
	for {
		if step > 0 {
			fmt.Fprintf(out, "step %d of %d: wrote %s to %s\n  copy it over the --cluster-secret-file of each node that has another file\n", step, lastStep, stepFiles[step], file)
		}
		err := r.Wait(ctx, func() (string, error) {
			nodes, err := r.look(ctx)
			return waitsForNodes(nodes, step), err
		})
		if err != nil {
			return err
		}
		if step == lastStep {
			break
		}
		step++
		if err := r.write(step); err != nil {
			return err
		}
	}
	if r.newFile == r.defaultFile() {
		if err := os.Remove(r.newFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	fmt.Fprintln(out, "done: all nodes have the new secret alone\n  if somebody may have stolen the old one, restart one node after the other, because connections that were made with it go on")
	return nil
}

// show prints which secrets each node has.
func (r *rotation) show(ctx context.Context, cmd *cobra.Command) error {
	if _, err := r.load(false); err != nil {
		return err
	}
	nodes, err := r.look(ctx)
	if err != nil {
		return err
	}
	return r.Print(cmd.OutOrStdout(), nodes, func(w io.Writer) error {
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(t, "NODE\tADDRESS\tSECRETS")
		for _, n := range nodes {
			fmt.Fprintf(t, "%.8s\t%s\t%s\n", n.ID, n.Addr, n.Secrets)
		}
		return t.Flush()
	})
}

func (r *rotation) defaultFile() string { return r.files[0] + ".new" }

// load reads the secrets from the files, and returns the step that the files are in. With begin it
// makes a new secret if there is none.
func (r *rotation) load(begin bool) (step int, err error) {
	var contents [][]string
	for _, path := range r.files {
		lines, err := settings.ReadSecrets(path)
		if err != nil {
			return 0, err
		}
		contents = append(contents, lines)
	}
	named := r.newFile != ""
	if !named {
		r.newFile = r.defaultFile()
	}
	switch lines, err := settings.ReadSecrets(r.newFile); {
	case err == nil && len(lines) == 1:
		r.fresh = lines[0]
	case err == nil:
		return 0, cli.UsageError("%s has more than one line", r.newFile)
	case named || !errors.Is(err, fs.ErrNotExist):
		return 0, err
	case len(contents[0]) > 1:
		return 0, cli.UsageError("%s has two secrets, so that a change is under way: name the file with the new one with --new-secret-file", r.files[0])
	case begin:
		if r.fresh, err = makeSecret(r.newFile); err != nil {
			return 0, err
		}
	}
	for _, lines := range contents {
		for _, secret := range lines {
			if secret != r.fresh && r.old != "" && secret != r.old {
				return 0, cli.UsageError("%s have more than one old secret", strings.Join(r.files, ", "))
			}
			if secret != r.fresh {
				r.old = secret
			}
		}
	}
	step = lastStep
	for _, lines := range contents {
		for s := range step {
			if strings.Join(r.lines(s), "\n") == strings.Join(lines, "\n") {
				step = s
				break
			}
		}
	}
	return step, nil
}

// makeSecret writes a new secret into a new file that only this user can read.
func makeSecret(path string) (string, error) {
	b := make([]byte, 32)
	_, _ = rand.Read(b) // never fails
	secret := base64.StdEncoding.EncodeToString(b)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(secret + "\n")
	return secret, errors.Join(err, f.Sync(), f.Close())
}

// write gives the files the content of a step. It does not replace them by new ones, because a container
// would go on to see the old one. Each step appends a line, swaps two or cuts one off, so that a node which reads
// between the two changes of a file finds valid secrets.
func (r *rotation) write(step int) error {
	content := []byte(strings.Join(r.lines(step), "\n") + "\n")
	for _, path := range r.files {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(content, 0)
		if err == nil {
			err = f.Truncate(int64(len(content)))
		}
		if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// NodeStep is how far a node is.
type NodeStep struct {
	ID      string `json:"id"`
	Addr    string `json:"client_addr"`
	Step    int    `json:"step"`    // -1 if it is not known
	Secrets string `json:"secrets"` // the same in words
}

// look asks how far each node is. Only marks of the secrets travel.
func (r *rotation) look(ctx context.Context) ([]NodeStep, error) {
	words := []string{"SECRET", "COMPARE"}
	var steps []int // of each mark
	for step := range lastStep + 1 {
		if lines := r.lines(step); lines != nil {
			second := lines[1:]
			words = append(words, node.SecretsMark([]byte(lines[0]), []byte(strings.Join(second, ""))))
			steps = append(steps, step)
		}
	}
	var found []node.NodeSecrets
	if err := r.Do(ctx, &found, words...); err != nil {
		return nil, err
	}
	var out []NodeStep
	for _, n := range found {
		s := NodeStep{ID: n.ID, Addr: n.Addr, Step: -1, Secrets: "has other secrets"}
		switch {
		case !n.Alive:
			s.Secrets = "cannot be reached: start it with this file, or take it out of the cluster"
		case n.Match > 0:
			s.Step = steps[n.Match-1]
			s.Secrets = stepNames[s.Step]
		}
		out = append(out, s)
	}
	return out, nil
}

// waitsForNodes names the nodes that have not taken a step, or returns "".
func waitsForNodes(nodes []NodeStep, step int) string {
	var behind []string
	for _, n := range nodes {
		if n.Step < step {
			behind = append(behind, fmt.Sprintf("node %.8s (%s) %s", n.ID, n.Addr, n.Secrets))
		}
	}
	return strings.Join(behind, "; ")
}
