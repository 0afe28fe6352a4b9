package imports

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"millrace/test/cluster"
)

var (
	fileMiB    = flag.Int("file-mib", 0, "run TestImportFileRate, with so many MiB in entries of 1 KiB")
	fileBefore = flag.String("old", "", "the server of another version, with which it takes turns")
	fileRounds = flag.Int("file-rounds", 1, "its turns for each binary")
)

// TestImportFileRate prints the rate at which three new nodes import a file of random values. With -old,
// that binary and this version take turns, each as the tool and as the nodes.
func TestImportFileRate(t *testing.T) {
	if *fileMiB == 0 {
		t.Skip("set -file-mib")
	}
	streams := *importStreams
	chunks := max(1, *fileMiB<<8/streams)
	file, sizeMiB := writeStreams(t, streams, chunks), float64(streams*chunks)/(1<<8)
	turn := func(name, bin string) (rate float64) {
		t.Run(name, func(t *testing.T) {
			c := cluster.Start(t, cluster.Options{Binary: bin})
			addr, began := c.Nodes[0].Addr.Client, time.Now()
			if out, err := exec.CommandContext(t.Context(), c.Binary(), "import", "--from=rdb:"+file, "--addr="+addr).CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			rate = sizeMiB / time.Since(began).Seconds()
			t.Logf("%.0f MiB at %.1f MiB/s", sizeMiB, rate)
			cl := cluster.NewClient(addr)
			defer cl.Close()
			for i := range streams {
				if n, err := cl.XLen(t.Context(), fmt.Sprint("s", i)).Result(); n != int64(4*chunks) {
					t.Fatalf("stream %d has %d of %d entries, %v", i, n, 4*chunks, err)
				}
			}
		})
		return rate
	}
	for range *fileRounds {
		if now := turn("this", ""); *fileBefore != "" {
			t.Logf("this version has %.2f times the rate of the old one", now/turn("old", *fileBefore))
		}
	}
}

// writeStreams writes a file with the streams s0, s1 and so on. Each has chunks of four entries of 1 KiB.
func writeStreams(t *testing.T, streams, chunks int) (path string) {
	f, err := os.Create(filepath.Join(t.TempDir(), "dump.rdb"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := bufio.NewWriter(f)
	w.WriteString("REDIS0009")
	for s := range streams {
		w.WriteString("\x0f" + rdbString(fmt.Sprint("s", s)) + rdbLengths(chunks))
		for i := range chunks {
			b := string(cluster.Noise(4 << 10))
			w.WriteString(rdbChunk(4*i+1, b[:1<<10], b[1<<10:2<<10], b[2<<10:3<<10], b[3<<10:]))
		}
		w.WriteString(rdbLengths(4*chunks, 4*chunks, 0, 0))
	}
	w.WriteString("\xff" + littleEndian(0, 8)) // as with rdbchecksum no
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil { // otherwise the first turn shares the disk with this file
		t.Fatal(err)
	}
	return f.Name()
}
