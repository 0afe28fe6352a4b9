package directfs

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// createDirect returns a synced file of zeros on the real disk. It skips the test if the system has no device for it.
func createDirect(t *testing.T, size int) (*file, *aio) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	created, err := Default.Create(path, Category)
	check(t, err)
	t.Cleanup(func() { check(t, created.Close()) })
	f := created.(*file)
	if f.traffic = alwaysDense; !f.hasDevice() {
		_, err := f.open()
		t.Skipf("no AIO or no O_DIRECT here: %v", err)
	}
	_, err = f.Write(make([]byte, size))
	check(t, errors.Join(err, f.SyncData()))
	return f, f.device.(*aio)
}

// TestReadersSeeDirectWrites mixes direct and cached writes, while another goroutine keeps pulling the pages into the cache.
func TestReadersSeeDirectWrites(t *testing.T) {
	want := make([]byte, 8*PageBytes)
	f, a := createDirect(t, len(want))
	stop := make(chan struct{})
	var reader sync.WaitGroup
	defer reader.Wait()
	defer close(stop)
	reader.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				_, _ = os.ReadFile(a.path)
			}
		}
	})
	rng := rand.New(rand.NewPCG(1, 2))
	for step := range 200 {
		at, n, direct := rng.IntN(6)*PageBytes, (1+rng.IntN(2))*PageBytes, step%5 != 0
		if !direct {
			at, n = at+7, 100
		}
		copy(want[at:], bytes.Repeat([]byte{byte(step + 1)}, n))
		_, err := f.WriteAt(want[at:at+n], int64(at))
		if check(t, err); f.dirty == direct {
			t.Fatalf("step %d: dirty is %v after a write of %d bytes", step, f.dirty, n)
		}
		check(t, f.SyncData())
		if got, err := os.ReadFile(a.path); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("step %d: a reader does not see the write: %v", step, err)
		}
	}
}

// TestKernelRefuses provokes real refusals. The pages must reach the file all the same.
func TestKernelRefuses(t *testing.T) {
	for name, spoil := range map[string]func(*aio) (undo func()){
		"no context": func(a *aio) func() {
			context := a.context
			a.context = 1
			return func() { a.context = context }
		},
		"misaligned": func(a *aio) func() { // gives the error of a disk with larger sectors
			a.pages = a.pages[1:]
			return func() {}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := createDirect(t, PageBytes)
			defer spoil(a)()
			page := bytes.Repeat([]byte{1}, PageBytes)
			_, err := f.WriteAt(page, 0)
			check(t, errors.Join(err, f.SyncData()))
			if got, err := os.ReadFile(a.path); err != nil || !bytes.Equal(got, page) || !f.refused {
				t.Errorf("written: %v, refused: %v, %v", bytes.Equal(got, page), f.refused, err)
			}
		})
	}
}

// TestFailedCompletion writes from an address without memory. The kernel accepts that request, and reports the error at its end.
func TestFailedCompletion(t *testing.T) {
	_, a := createDirect(t, PageBytes)
	_, err := a.do(iocb{opcode: cmdPwrite, fd: uint32(a.direct), buf: PageBytes, length: PageBytes})
	if !errors.Is(err, unix.EFAULT) || errors.Is(err, errRefused) {
		t.Errorf("got %v, want EFAULT from the completion", err)
	}
}

// TestContextIsReused checks that files that follow each other do not use up fs.aio-max-nr.
func TestContextIsReused(t *testing.T) {
	seen := make(map[uintptr]bool)
	for range 3 {
		t.Run("file", func(t *testing.T) {
			_, a := createDirect(t, PageBytes)
			seen[a.context] = true
		})
	}
	if len(seen) > 1 {
		t.Errorf("three files have used %d contexts", len(seen))
	}
}

func TestOldKernelsAreLeftOut(t *testing.T) {
	for release, want := range map[string]bool{"3.10.0-1160.el7.x86_64": false, "4.9.0": false, "4.14.355": true, "6.1.0-18-amd64": true, "": false} {
		if got := dropsCachedPages(release); got != want {
			t.Errorf("%q: %v", release, got)
		}
	}
}

// TestEager keeps the tests that use Eager from falling back to fdatasync unnoticed.
func TestEager(t *testing.T) {
	createDirect(t, PageBytes) // skips where there is no AIO
	created, err := Eager.Create(filepath.Join(t.TempDir(), "file"), Category)
	check(t, err)
	defer func() { check(t, created.Close()) }()
	_, err = created.Write(make([]byte, PageBytes))
	check(t, errors.Join(err, created.SyncData()))
	_, err = created.WriteAt(make([]byte, PageBytes), 0)
	if check(t, err); created.(*file).dirty {
		t.Error("a lone write went to the page cache")
	}
}
