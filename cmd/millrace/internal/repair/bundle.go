package repair

import (
	"archive/zip"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/resp"
)

// A bundle has the answers to these commands, by the name of their file. None has the value of a field or a password,
// so the slow log and the users are missing.
var (
	clusterFiles = map[string]string{
		"status.json": "MILLRACE STATUS", "cluster.json": "MILLRACE CLUSTER SHOW", "upgrade.json": "MILLRACE UPGRADE STATUS", "events.json": "MILLRACE EVENTS COUNT 1000",
		"streams.json": "MILLRACE STREAMS SORT bytes DESC", "groups.json": "MILLRACE GROUPS SORT lag DESC", "queues.json": "MILLRACE QUEUES SORT depth DESC",
		"history.json": "MILLRACE HISTORY writes reads errors p50 p99 in out clients blocked cpu memory sync clock lag pending LAST 3600",
	}
	nodeFiles = map[string]string{"info.txt": "INFO everything", "clients.txt": "CLIENT LIST", "config.txt": "CONFIG GET *", "latency.txt": "LATENCY HISTOGRAM"}
)

// Bundle is the result of debug bundle.
type Bundle struct {
	File    string   `json:"file"`
	Files   int      `json:"files"`
	Missing []string `json:"missing"`

	zip *zip.Writer
	err error // of writing
}

// DebugCommand returns millrace debug.
func DebugCommand() *cobra.Command {
	var o cli.Operator
	return cli.Noun("debug", "Collect facts for a report",
		o.Verb("bundle FILE", "Write the state of all nodes to a new zip file: it has names and addresses, but no entries or passwords", func(in *cli.Invocation) error {
			if _, err := in.Do("MILLRACE", "STATUS"); err != nil {
				return err
			}
			f, err := os.OpenFile(in.Args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return err
			}
			b := &Bundle{File: f.Name(), Missing: []string{}, zip: zip.NewWriter(f)}
			b.collect(in.Conn, "", clusterFiles)
			if err := o.EachNode(in.Ctx, true, func(addr string, c *admin.Conn) error {
				b.collect(c, url.PathEscape(strings.ReplaceAll(addr, ":", "_"))+"/", nodeFiles)
				return nil
			}); err != nil {
				b.Missing = append(b.Missing, err.Error())
			}
			b.add("missing.txt", strings.Join(b.Missing, "\n"))
			if err := errors.Join(b.err, b.zip.Close(), f.Close()); err != nil {
				return err
			}
			return cmp.Or(o.PrintFacts(in.Out, b, nil, "bundle", b.File, "files", b.Files), cli.Incomplete(strings.Join(b.Missing, "\n")))
		}))
}

func (b *Bundle) collect(c *admin.Conn, dir string, files map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if v, err := c.Do(strings.Fields(files[name])...); err != nil {
			b.Missing = append(b.Missing, fmt.Sprint(dir, name, ": ", err))
		} else {
			b.add(dir+name, cmp.Or(string(v.Str), resp.Print(v, 2)))
		}
	}
}

func (b *Bundle) add(name, content string) {
	w, err := b.zip.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err == nil {
		_, err = io.WriteString(w, content)
	}
	b.Files, b.err = b.Files+1, cmp.Or(b.err, err)
}
