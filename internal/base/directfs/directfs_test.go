package directfs

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// alwaysDense stays dense, because its averages never come back from where they are.
var alwaysDense = traffic{began: time.Unix(1, 0), dense: true, share: 1e100, bytes: -1e100}

// fakeDevice is a file in memory and its device. It notes the direct writes and the syncs, and fails as it is told.
type fakeDevice struct {
	vfs.File
	short                      bool
	openErr, writeErr, syncErr error
	calls                      []string
}

func (d *fakeDevice) open() (device, error) {
	if d.openErr != nil {
		d.calls = append(d.calls, "open")
		return nil, d.openErr
	}
	return d, nil
}

func (d *fakeDevice) write(pages []byte, offset int64) (int, error) {
	d.calls = append(d.calls, "write")
	if d.writeErr != nil {
		return 0, d.writeErr
	}
	if d.short {
		pages = pages[:512]
	}
	n, err := d.WriteAt(pages, offset)
	return n, errors.Join(err, d.File.SyncData())
}

func (d *fakeDevice) SyncData() error {
	d.calls = append(d.calls, "sync")
	if d.syncErr != nil {
		return d.syncErr
	}
	return d.File.SyncData()
}

func (*fakeDevice) close() error { return nil }

// TestWriteAndSync writes and syncs twice. After each round, either the bytes survive a power cut, or there is an error.
func TestWriteAndSync(t *testing.T) {
	for _, tc := range []struct {
		name               string
		device             fakeDevice
		offset, n          int
		dirtyFirst, sparse bool
		calls              string
		err                error
	}{
		{name: "whole pages", offset: PageBytes, n: 2 * PageBytes, calls: "write write"},
		{name: "few writes", device: fakeDevice{openErr: errRefused}, n: PageBytes, sparse: true, calls: "sync sync"},
		{name: "odd offset", offset: 1, n: PageBytes, calls: "sync sync"},
		{name: "odd length", n: 100, calls: "sync sync"},
		{name: "too long", n: MaxWriteBytes + PageBytes, calls: "sync sync"},
		{name: "after a cached write", n: PageBytes, dirtyFirst: true, calls: "sync write"},
		{name: "short write", device: fakeDevice{short: true}, n: PageBytes, calls: "write sync write sync"},
		{name: "writes refused", device: fakeDevice{writeErr: errRefused}, n: PageBytes, calls: "write sync sync"},
		{name: "no AIO", device: fakeDevice{openErr: syscall.ENOSYS}, n: PageBytes, calls: "open sync sync"},
		{name: "failed write", device: fakeDevice{writeErr: syscall.EIO}, n: PageBytes, calls: "write", err: syscall.EIO},
		{name: "failed sync", device: fakeDevice{syncErr: syscall.EIO}, n: 100, calls: "sync", err: syscall.EIO},
		{name: "short on a full disk", device: fakeDevice{short: true, syncErr: syscall.ENOSPC}, n: PageBytes, calls: "write sync", err: syscall.ENOSPC},
	} {
		t.Run(tc.name, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			plain, err := mem.Create("file", Category)
			check(t, err)
			dir, err := mem.OpenDir("")
			check(t, err)
			check(t, errors.Join(dir.Sync(), dir.Close()))
			tc.device.File = plain
			f := &file{File: &tc.device, open: tc.device.open}
			if !tc.sparse {
				f.traffic = alwaysDense
			}
			if tc.dirtyFirst {
				_, err = f.Write([]byte("x"))
			}
			for round := byte(1); round <= 2 && err == nil; round++ {
				b := bytes.Repeat([]byte{round}, tc.n)
				if _, err = f.WriteAt(b, int64(tc.offset)); err == nil {
					err = f.SyncData()
				}
				if err == nil && !bytes.HasSuffix(afterPowerCut(t, mem), b) {
					t.Errorf("round %d is not on disk", round)
				}
			}
			if calls := strings.Join(tc.device.calls, " "); calls != tc.calls || !errors.Is(err, tc.err) {
				t.Errorf("got %q and %v, want %q and %v", calls, err, tc.calls, tc.err)
			}
		})
	}
}

func afterPowerCut(t *testing.T, mem *vfs.MemFS) []byte {
	f, err := mem.CrashClone(vfs.CrashCloneCfg{}).Open("file")
	check(t, err)
	b, err := io.ReadAll(f)
	check(t, errors.Join(err, f.Close()))
	return b
}
