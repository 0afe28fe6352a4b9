package server

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// relaxVar makes the test binary a process that relaxes its monitor, prints its threads, and then keeps the monitor busy.
const relaxVar = "MILLRACE_TEST_RELAX"

func init() {
	if os.Getenv(relaxVar) == "" {
		return
	}
	if _, _, errno := syscall.AllThreadsSyscall(syscall.SYS_GETPID, 0, 0, 0); errno != 0 {
		fmt.Println("cgo")
		os.Exit(0)
	}
	places := runtime.GOMAXPROCS(0)
	err := relaxMonitor()
	if now := runtime.GOMAXPROCS(0); now != places {
		err = fmt.Errorf("GOMAXPROCS was %d, and is %d", places, now)
	}
	err = errors.Join(err, blockThreads(places+spareThreads/2))
	all, _ := threads()
	fmt.Println(err, strings.Trim(fmt.Sprint(all), "[]"))
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
	}
	os.Exit(0)
}

// blockThreads leaves n goroutines in system calls that never end. If they are more than GOMAXPROCS, the monitor
// has to find threads for the later ones.
func blockThreads(n int) error {
	var pipe [2]int
	if err := syscall.Pipe(pipe[:]); err != nil {
		return err
	}
	var begun sync.WaitGroup
	begun.Add(n)
	for range n {
		go func() {
			begun.Done()
			syscall.Read(pipe[0], make([]byte, 1))
		}()
	}
	begun.Wait()
	return nil
}

// relaxMonitor changes the thread that sleeps between its looks. No other thread has its slack, not even one that is needed later.
func TestRelaxMonitor(t *testing.T) {
	for _, places := range []string{"", "1", "4", "16"} {
		t.Run("GOMAXPROCS="+places, func(t *testing.T) { testRelaxMonitor(t, places) })
	}
}

func testRelaxMonitor(t *testing.T, places string) {
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), relaxVar+"=1", "GOMAXPROCS="+places)
	out, err := cmd.StdoutPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	line, _ := bufio.NewReader(out).ReadString('\n')
	if line == "cgo\n" {
		t.Skip("a build with cgo needs CAP_SYS_NICE")
	}
	list, ok := strings.CutPrefix(line, "<nil> ")
	if !ok {
		t.Fatal(line)
	}
	read := func(thread, file string) string {
		b, err := os.ReadFile("/proc/" + thread + "/" + file)
		if errors.Is(err, fs.ErrPermission) {
			t.Skip("only CAP_SYS_NICE shows the slack of another thread")
		} else if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(b))
	}
	all := strings.Fields(list)
	for i, thread := range all {
		if got := read(thread, "timerslack_ns"); (got == "2000000") != (i == monitorIndex) {
			t.Errorf("thread %d of %d has a slack of %s ns", i, len(all), got)
		}
	}
	sleep := strconv.Itoa(syscall.SYS_NANOSLEEP) + " "
	for began := time.Now(); !strings.HasPrefix(read(all[monitorIndex], "syscall"), sleep); {
		if time.Since(began) > 10*time.Second {
			t.Fatalf("the thread does not sleep like the monitor: %s", read(all[monitorIndex], "syscall"))
		}
	}
}
