// Package job has the parts that the applications in Go share. Each is the worker with the argument "work",
// and otherwise the producer.
package job

import (
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// IsWorker reports whether the program is to be a worker.
func IsWorker() bool { return len(os.Args) > 1 && os.Args[1] == "work" }

// Path returns the path of a file in the directory RUNS.
func Path(name string) string { return filepath.Join(os.Getenv("RUNS"), name) }

// Produce calls enqueue for each job on the standard input. In database 0 it repeats a call that fails, as on a Redis Cluster:
// a write may end in doubt there, and a cluster client talks to the leader itself.
func Produce(enqueue func(number, kind string, delay time.Duration) error) {
	repeats := 0
	if strings.HasSuffix(os.Getenv("REDIS_URL"), "/0") {
		repeats = 100
	}
	for {
		var number, kind string
		var seconds int
		if _, err := fmt.Scanln(&number, &kind, &seconds); err != nil {
			return
		}
		delay := time.Duration(seconds) * time.Second
		err := enqueue(number, kind, delay)
		for i := 0; err != nil && i < repeats; i++ {
			log.Print(err)
			time.Sleep(200 * time.Millisecond)
			err = enqueue(number, kind, delay)
		}
		if err != nil {
			fmt.Printf("refused %v %q\n", number, err)
		} else {
			fmt.Println("acked", number)
		}
	}
}

// Payload returns the data of a job. Most jobs have none.
func Payload(number string) string {
	data, _ := os.ReadFile(Path(number + ".data"))
	return string(data)
}

func isHeld(number string) bool {
	_, err := os.Stat(Path(number + ".hold"))
	return err == nil
}

// Run does a job.
func Run(number, kind, data string) error {
	for isHeld(number) {
		time.Sleep(50 * time.Millisecond)
	}
	if data != Payload(number) {
		return errors.New("the data has changed")
	}
	if kind == "failing" && os.Mkdir(Path(number+".failed"), 0o700) == nil {
		return errors.New("the first attempt fails")
	}
	done, err := os.OpenFile(Path("done"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(done, number)
	return errors.Join(err, done.Close())
}

// Check ends the program if err is not nil.
func Check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
