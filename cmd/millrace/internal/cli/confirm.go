package cli

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

// Confirm asks on the terminal before a step that cannot be undone. Where there is no terminal,
// --yes is needed.
func (o *Operator) Confirm(cmd *cobra.Command, question string) error {
	if o.yes {
		return nil
	}
	if in, ok := cmd.InOrStdin().(*os.File); ok && !IsTerminal(in) {
		return UsageError("%s Nothing was done: add --yes to say so.", question)
	}
	fmt.Fprint(cmd.ErrOrStderr(), question, " [y/N] ")
	typed, answer := make(chan string, 1), ""
	go func() { // after Ctrl-C, it ends with the process
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n') // no answer is a no
		typed <- line
	}()
	select {
	case answer = <-typed:
	case <-cmd.Context().Done():
	}
	if a := strings.ToLower(strings.TrimSpace(answer)); a != "y" && a != "yes" {
		return errors.New("not confirmed, so that nothing was done")
	}
	return nil
}
