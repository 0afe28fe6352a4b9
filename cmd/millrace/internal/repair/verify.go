package repair

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/base/tick"
)

// markPatience is how long a replica may take to apply a mark.
const markPatience = 30 * time.Second

// maxSlotsNamed bounds the slots of one replica that verify names.
const maxSlotsNamed = 16

// VerifyCommand returns millrace verify.
func VerifyCommand() *cobra.Command {
	var o cli.Operator
	rate, deep := int64(50<<20), false
	cmd := o.Endless(o.Lasting("verify [SHARD...]", "Compare the data of all replicas while clients work; exit code 12 if they differ, 10 if one was not read", func(in *cli.Invocation) error {
		if rate < 1<<20 || rate>>20 > math.MaxUint16 {
			return cli.UsageError("--rate is at least 1 MiB, and less than 64 GiB")
		}
		ids := in.Args
		if len(ids) == 0 {
			var shards []admin.ShardStatus
			if err := in.Operate(&shards, "SHARD", "LIST"); err != nil {
				return err
			}
			for _, s := range shards {
				ids = append(ids, fmt.Sprint(s.ID))
			}
		}
		rows, failed := []admin.Digest{}, error(nil)
		for i, id := range ids {
			some, err := verifyShard(&o, in, id, int(rate>>20), cli.Bar(uint64(i), uint64(len(ids))))
			rows, failed = append(rows, some...), errors.Join(failed, err)
		}
		err := cli.PrintRows(&o, in.Out, rows, columns.Of[admin.Digest]{Head: "#SHARD,NODE,STATE,#RECORD,#READ,#SLOTS THAT DIFFER", Row: func(d admin.Digest) []any {
			if d.State != admin.DigestDone {
				return []any{d.Shard, fmt.Sprintf("%.8s", d.Node), d.State}
			}
			return []any{d.Shard, fmt.Sprintf("%.8s", d.Node), d.State, d.Index, admin.Size(d.Bytes), len(d.Differs)}
		}})
		return errors.Join(verdict(in, rows, deep), failed, err)
	}))
	cmd.Flags().Var(&cli.SizeValue{Bytes: &rate, Unit: 1 << 20}, "rate", "`size` that each replica reads in a second, in MiB or with a unit; it is rounded down to whole MiB")
	cmd.Flags().BoolVar(&deep, "deep", false, "also list the keys in slots that differ")
	return cmd
}

func verifyShard(o *cli.Operator, in *cli.Invocation, id string, rate int, progress string) (digests []admin.Digest, err error) {
	var token uint64
	if err := in.Operate(&token, "DIGEST", "START", id, strconv.Itoa(rate)); err != nil {
		return nil, err
	}
	began := time.Now()
	tick.Sleep(in.Ctx, 100*time.Millisecond) // enough for a small shard
	err = o.Wait(in.Ctx, func() (string, error) {
		err := in.Operate(&digests, "DIGEST", "GET", id, fmt.Sprint(token))
		for _, d := range digests {
			if d.State == admin.DigestReading || d.State == admin.DigestWaiting && time.Since(began) < markPatience {
				return fmt.Sprintf("%s shard %s: node %.8s has read %s", progress, id, d.Node, admin.Size(d.Bytes)), err
			}
		}
		return "", err
	})
	return digests, err
}

// verdict returns an error if replicas differ, or if one was not compared.
func verdict(in *cli.Invocation, rows []admin.Digest, deep bool) (err error) {
	for _, d := range rows {
		if d.State != admin.DigestDone {
			err = cmp.Or(err, cli.Incomplete(fmt.Sprintf("the replica of shard %d on node %.8s was not compared: run it again when millrace status is healthy", d.Shard, d.Node)))
		}
		if len(d.Differs) == 0 {
			continue
		}
		err = &cli.CodeError{Code: cli.ExitDiffers, Err: errors.New("replicas differ: if one node stands alone, replace it, and keep its directory and all logs for a report")}
		slots := d.Differs[:min(len(d.Differs), maxSlotsNamed)]
		in.Cmd.PrintErrf("shard %d: node %.8s differs in %d slots, first in %v\n", d.Shard, d.Node, len(d.Differs), slots)
		if deep {
			_, _ = in.Do("SELECT", "0") // for CLUSTER, whose refusal is reported below
		}
		for i := 0; deep && i < len(slots); i++ {
			keys, err := in.Strings("CLUSTER", "GETKEYSINSLOT", strconv.Itoa(slots[i]), "100")
			cli.Report(in.Cmd.ErrOrStderr(), err)
			in.Cmd.PrintErrf("  slot %d has %s\n", slots[i], admin.Line(keys))
		}
	}
	return err
}
