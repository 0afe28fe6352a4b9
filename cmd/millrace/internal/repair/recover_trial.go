package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"millrace/node/offline"
	"millrace/raftlog/disk"
)

// A record may use up the memory, overflow the stack or loop for ever, and no process recovers from that.
// So "recover skip" tries records in a child process, which announces each one before it runs.

// recordPatience is the time after which a record counts as endless. The budget of a record lasts for far less.
const recordPatience = time.Minute

// trialStep is one line of JSON from the child.
type trialStep struct {
	Running uint64                 // the index of the record that runs from now on; 0 if none does
	Result  *offline.RecordFailure // set in the last line, unless the child has met an error
}

// runTrial is the child.
func runTrial(cmd *cobra.Command, dir string, o offline.SkipOptions, logger *slog.Logger) error {
	go func() { // ends with the process; an endless record must not outlive the parent, which holds the pipe
		_, _ = io.Copy(io.Discard, cmd.InOrStdin())
		os.Exit(1)
	}()
	out := json.NewEncoder(cmd.OutOrStdout())
	failure, err := offline.TryRecords(dir, o, func(index uint64) {
		_ = out.Encode(trialStep{Running: index}) // fails only when the parent is gone
	}, logger)
	if err != nil {
		return err
	}
	return out.Encode(trialStep{Result: &failure})
}

// tryInChild runs offline.TryRecords in a child process.
func tryInChild(cmd *cobra.Command, dir string, o offline.SkipOptions) (offline.RecordFailure, error) {
	self, err := os.Executable()
	if err != nil {
		return offline.RecordFailure{}, err
	}
	child := exec.CommandContext(cmd.Context(), self, "recover", "skip", "--trial", "--data="+dir, fmt.Sprint("--shard=", o.Shard), fmt.Sprint("--index=", o.Index))
	child.Stderr = cmd.ErrOrStderr()
	return watchTrial(cmd.Context(), child, recordPatience)
}

// watchTrial runs child, which must be killed when ctx ends, and returns its result. If the child ends while a
// record runs, or one runs for longer than patience, that record is the result.
func watchTrial(ctx context.Context, child *exec.Cmd, patience time.Duration) (offline.RecordFailure, error) {
	if _, err := child.StdinPipe(); err != nil { // Wait closes it
		return offline.RecordFailure{}, err
	}
	out, err := child.StdoutPipe()
	if err != nil {
		return offline.RecordFailure{}, err
	}
	if err := child.Start(); err != nil {
		return offline.RecordFailure{}, err
	}
	var last trialStep
	endless := false
	for lines := json.NewDecoder(out); ; {
		var step trialStep
		if last.Running == 0 {
			err = lines.Decode(&step)
		} else {
			kill := time.AfterFunc(patience, func() { _ = child.Process.Kill() })
			err = lines.Decode(&step)
			endless = !kill.Stop()
		}
		if err != nil || endless {
			break
		}
		last = step
	}
	ended := child.Wait()
	switch code := child.ProcessState.ExitCode(); {
	case ctx.Err() != nil:
		return offline.RecordFailure{}, context.Cause(ctx)
	case last.Result != nil:
		return *last.Result, nil
	case endless:
		return offline.RecordFailure{Index: last.Running, Why: fmt.Sprintf("it still ran after %v", patience)}, nil
	case last.Running == 0 || code >= disk.Full.ExitCode(): // the disk's failure says nothing about the record
		return offline.RecordFailure{}, errors.Join(errors.New("the records could not be tried"), ended)
	}
	return offline.RecordFailure{Index: last.Running, Why: fmt.Sprintf("it ended the process (%v)", child.ProcessState)}, nil
}
