package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// copyOfSelf returns a copy of the test's binary, which stands in for the server.
func copyOfSelf(t *testing.T, mode os.FileMode, modified time.Time) string {
	self := must(os.Executable())
	if _, err := readBinary(self); err != nil {
		t.Skip(err)
	}
	path := filepath.Join(t.TempDir(), "binary")
	if err := os.WriteFile(path, must(os.ReadFile(self)), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(path, modified, modified); err != nil {
		t.Fatal(err)
	}
	return path
}

// compileZones runs zoneinfo.sh on a tzdata.zi with one zone. It returns the directory of the zone files, and the output.
func compileZones(t *testing.T, firstLine string) (dir, output string, err error) {
	source, dir := t.TempDir(), t.TempDir()
	if firstLine != "" {
		if err := os.WriteFile(filepath.Join(source, "tzdata.zi"), []byte(firstLine+"\nZ Etc/Some 1 - ONE\nL Etc/Some Link\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "./zoneinfo.sh", dir)
	cmd.Env = append(os.Environ(), "ZONEINFO="+source)
	out, err := cmd.CombinedOutput()
	return dir, string(out), err
}

func someZones(t *testing.T) string {
	dir, output, err := compileZones(t, "# version 2999a")
	if err != nil {
		t.Fatal(err, output)
	}
	return dir
}

func TestOutdatedZonesAreRefused(t *testing.T) {
	for firstLine, want := range map[string]string{"": "is missing", "# version unknown": "names no version", "# version 2025b": "has version 2025b, and Go has 20"} {
		if _, output, err := compileZones(t, firstLine); err == nil || !strings.Contains(output, want) {
			t.Errorf("%q: error %v and output %q, want %q", firstLine, err, output, want)
		}
	}
}

func TestOnlyContentCounts(t *testing.T) {
	archive := func(binary string, licenses ...string) []byte {
		file := filepath.Join(t.TempDir(), "image.tar")
		must(write(options{oci: file, binaries: []string{binary}, licenses: licenses, zoneinfo: someZones(t)}))
		return must(os.ReadFile(file))
	}
	one, other := copyOfSelf(t, 0o755, time.Now()), copyOfSelf(t, 0o600, time.Unix(1e9, 0))
	first := archive(one, "go.mod", "go.sum")
	if !bytes.Equal(first, archive(other, "go.sum", "go.mod")) {
		t.Error("the path, mode, time or order of the files has changed the archive")
	}
	if bytes.Equal(first, archive(one, "go.mod")) {
		t.Error("other files give the same archive")
	}
}

func TestFiles(t *testing.T) {
	b := must(readBinary(copyOfSelf(t, 0o600, time.Now())))
	files := mutate.Extract(must(newImage(b, []string{"../../LICENSE"}, must(readZones(someZones(t))))))
	defer files.Close()
	var got []string
	for r := tar.NewReader(files); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		h = must(h, err)
		got = append(got, fmt.Sprintf("%s %v %d:%d", h.Name, h.FileInfo().Mode(), h.Uid, h.Gid))
	}
	want := []string{
		"data drwxr-xr-x 65532:65532", "licenses drwxr-xr-x 0:0", "licenses/LICENSE -rw-r--r-- 0:0", "millrace -rwxr-xr-x 0:0",
		"usr drwxr-xr-x 0:0", "usr/share drwxr-xr-x 0:0", "usr/share/zoneinfo drwxr-xr-x 0:0", "usr/share/zoneinfo/Etc drwxr-xr-x 0:0",
		"usr/share/zoneinfo/Etc/Some -rw-r--r-- 0:0", "usr/share/zoneinfo/Link -rw-r--r-- 0:0", "usr/share/zoneinfo/tzdata.zi -rw-r--r-- 0:0",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the image holds %q, want %q", got, want)
	}
}

func TestRefusals(t *testing.T) {
	self, out := copyOfSelf(t, 0o755, time.Now()), filepath.Join(t.TempDir(), "out")
	for want, o := range map[string]options{
		"either -oci or -docker": {binaries: []string{self}},
		"name a binary":          {oci: out},
		"holds one platform":     {docker: out, binaries: []string{self, self}},
		"are both for":           {oci: out, binaries: []string{self, self}},
		"-zoneinfo must name":    {oci: out, binaries: []string{self}},
		"go.mod":                 {oci: out, binaries: []string{"go.mod"}},
	} {
		if _, err := write(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want one with %q", err, want)
		}
	}
}

// TestDockerfile compares the last stage of the Dockerfile with runConfig.
func TestDockerfile(t *testing.T) {
	c := runConfig()
	list := func(words []string) string {
		return strings.ReplaceAll(string(must(json.Marshal(words))), `","`, `", "`)
	}
	keys := func(set map[string]struct{}) string { return strings.Join(slices.Sorted(maps.Keys(set)), " ") }
	h := c.Healthcheck
	want := []string{
		"USER " + c.User, "VOLUME " + keys(c.Volumes), "EXPOSE " + keys(c.ExposedPorts), "ENTRYPOINT " + list(c.Entrypoint), "CMD " + list(c.Cmd),
		fmt.Sprintf("HEALTHCHECK --interval=%v --timeout=%v --start-period=%v --retries=%d CMD %s", h.Interval, h.Timeout, h.StartPeriod, h.Retries, list(h.Test[1:])),
	}
	for name, value := range c.Labels {
		want = append(want, fmt.Sprintf("LABEL %s=%q", name, value))
	}
	_, stage, _ := strings.Cut(string(must(os.ReadFile("Dockerfile"))), "\nFROM scratch\n")
	got := slices.DeleteFunc(strings.Split(strings.TrimSpace(stage), "\n"), func(line string) bool {
		return strings.HasPrefix(line, "#") || strings.HasPrefix(line, "COPY ")
	})
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the Dockerfile has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
