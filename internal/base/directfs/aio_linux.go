package directfs

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// iocb, ioEvent and these constants are those of linux/aio_abi.h.
const (
	cmdPwrite = 1
	flagResfd = 1
)

type iocb struct {
	_                   [2]uint64
	opcode              uint16
	_                   int16
	fd                  uint32
	buf, length, offset uint64
	_                   uint64
	flags, resfd        uint32
}

type ioEvent struct {
	_      [2]uint64
	result int64 // bytes written, or a negated error number
	_      int64
}

// aio is a device that has at most one request under way.
type aio struct {
	path    string
	direct  int      // descriptor with O_DIRECT and O_DSYNC
	eventFD int      // signalled at the end of each request
	event   *os.File // eventFD in the runtime's poller
	poller  syscall.RawConn
	context uintptr // 0 once a request may be left in it

	// The kernel gets the addresses of these, so they must not be on a stack, which can move.
	pages    []byte // aligned to PageBytes
	request  iocb
	requests [1]*iocb
}

// openDevice returns a device for f, which is open at path.
func openDevice(f vfs.File, path string) (_ device, err error) {
	// Records are read through the page cache while later ones are written past it. ext4 and XFS drop
	// the cached pages after a direct write. Other file systems may not, or only pretend to have O_DIRECT.
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &fs); err != nil {
		return nil, err
	}
	var system unix.Utsname
	if err := unix.Uname(&system); err != nil {
		return nil, err
	}
	known := fs.Type == unix.EXT4_SUPER_MAGIC || fs.Type == unix.XFS_SUPER_MAGIC
	if !known || !dropsCachedPages(unix.ByteSliceToString(system.Release[:])) {
		return nil, errors.ErrUnsupported
	}
	a := &aio{path: path, pages: alignedBytes(MaxWriteBytes)}
	a.requests[0] = &a.request
	if a.direct, err = unix.Open(path, unix.O_WRONLY|unix.O_CLOEXEC|unix.O_DIRECT|unix.O_DSYNC, 0); err != nil {
		return nil, err
	}
	if a.eventFD, err = unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC); err != nil {
		return nil, errors.Join(err, unix.Close(a.direct))
	}
	a.event = os.NewFile(uintptr(a.eventFD), "eventfd")
	if err := a.prepare(); err != nil {
		return nil, errors.Join(err, a.close())
	}
	return a, nil
}

// dropsCachedPages reports whether a release of Linux drops the cached pages after an asynchronous direct write, too.
func dropsCachedPages(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 4 || major == 4 && minor >= 14)
}

// prepare takes a context, and makes sure that a request can be waited for before the first one begins.
func (a *aio) prepare() (err error) {
	if err := a.event.SetReadDeadline(time.Time{}); err != nil { // fails unless the poller has the file
		return err
	}
	if a.poller, err = a.event.SyscallConn(); err != nil {
		return err
	}
	if a.context, err = contexts.take(); err != nil {
		return err
	}
	_, _, err = a.poll()
	return err
}

func alignedBytes(n int) []byte {
	b := make([]byte, n+PageBytes)
	return b[-uintptr(unsafe.Pointer(&b[0]))%PageBytes:][:n]
}

func (a *aio) write(pages []byte, offset int64) (int, error) {
	n, err := a.do(iocb{
		opcode: cmdPwrite, fd: uint32(a.direct), offset: uint64(offset),
		buf: uint64(uintptr(unsafe.Pointer(&a.pages[0]))), length: uint64(copy(a.pages, pages)),
	})
	if errors.Is(err, unix.EINVAL) && a.context != 0 { // the sectors of the disk are larger than a page
		err = errRefused
	}
	if err != nil {
		return 0, &os.PathError{Op: "write", Path: a.path, Err: err}
	}
	return n, nil
}

// do submits a request, parks the goroutine until the request has ended, and returns its result.
// It never reads the eventfd, because the poller is edge-triggered and each signal is an edge.
func (a *aio) do(request iocb) (int, error) {
	a.request = request
	a.request.flags, a.request.resfd = flagResfd, uint32(a.eventFD)
	var (
		submitted, ended bool
		result           int64
		err              error
	)
	// Read forgets earlier signals before its first call of the function, so the request must begin in that call.
	waitErr := a.poller.Read(func(uintptr) (done bool) {
		if !submitted {
			err = a.submit()
			submitted = err == nil
			return !submitted
		}
		result, ended, err = a.poll()
		return ended || err != nil
	})
	switch {
	case !submitted:
		return 0, errors.Join(errRefused, err, waitErr)
	case !ended:
		a.context = 0 // a later request would take the result of this one for its own
		return 0, fmt.Errorf("wait for the disk: %w", errors.Join(err, waitErr))
	case result < 0:
		return 0, unix.Errno(-result)
	}
	return int(result), nil
}

// submit begins a.request. It is no raw system call, because it can block, for example on the file system's journal.
func (a *aio) submit() error {
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, a.context, 1, uintptr(unsafe.Pointer(&a.requests))); errno != 0 {
		return errno
	}
	return nil
}

// poll returns the result of the request if it has ended. It does not wait.
func (a *aio) poll() (result int64, ended bool, err error) {
	var event ioEvent
	var noWait unix.Timespec
	n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, a.context, 0, 1,
		uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&noWait)), 0)
	if errno != 0 && errno != unix.EINTR { // EINTR comes only if there is no event
		return 0, false, errno
	}
	return event.result, errno == 0 && n == 1, nil
}

func (a *aio) close() error {
	if a.context != 0 {
		contexts.put(a.context)
		a.context = 0
	}
	if err := a.event.Close(); err != nil { // as at a second call, when a.direct may belong to another file
		return err
	}
	return unix.Close(a.direct)
}

// contextPool keeps the AIO contexts of closed files, because io_destroy takes tens of milliseconds.
// It holds no more contexts than files were open at one time.
type contextPool struct {
	mu   sync.Mutex
	idle []uintptr // guarded by mu
}

var contexts contextPool

// take returns a context without requests. It fails under a seccomp filter, or when fs.aio-max-nr is reached.
func (p *contextPool) take() (context uintptr, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		context, p.idle = p.idle[last], p.idle[:last]
		return context, nil
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&context)), 0); errno != 0 {
		return 0, errno
	}
	return context, nil
}

func (p *contextPool) put(context uintptr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, context)
}
