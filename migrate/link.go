package migrate

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/durable"
	"millrace/internal/tick"
)

// Redis is the source of an import.
type Redis struct {
	Dial  func(ctx context.Context) (net.Conn, error)
	Login []string // the command that logs in; nil: none is needed
}

// Connect is a Server.
func (r Redis) Connect(ctx context.Context) (*admin.Conn, error) {
	nc, err := r.Dial(ctx)
	if err != nil {
		return nil, err
	}
	c := admin.NewConn(ctx, nc, 0)
	if r.Login != nil {
		if _, err := c.Do(r.Login...); err != nil {
			c.Close()
			return nil, fmt.Errorf("the source: %w", err)
		}
	}
	return c, nil
}

// silence is the time without a byte after which a link is broken. Redis pings its replicas every ten seconds.
const silence = time.Minute

var errNoContinue = errors.New("the source no longer has the commands since the last connection: raise its repl-backlog-size, delete the imported keys, and begin with a new spool")

// link is a connection on which the import is a replica of the source.
type link struct {
	nc net.Conn
	in *bufio.Reader
}

// Read marks all errors of the connection as passing.
func (l *link) Read(b []byte) (int, error) {
	l.nc.SetReadDeadline(time.Now().Add(silence))
	n, err := l.nc.Read(b)
	if err != nil {
		err = fmt.Errorf("%w (%w)", admin.ErrNoReply, err)
	}
	return n, err
}

// line returns the next line. Redis sends empty ones while it makes a snapshot.
func (l *link) line() (line string, err error) {
	for line == "" && err == nil {
		line, err = l.in.ReadString('\n')
		line = strings.TrimSpace(line)
	}
	if text, refused := strings.CutPrefix(line, "-"); refused {
		return "", fmt.Errorf("the source refuses a replica: %w; --scan works without one", admin.Refusal(text))
	}
	return line, err
}

func (l *link) ask(words ...string) (string, error) {
	if _, err := l.nc.Write(admin.AppendCommand(nil, words...)); err != nil {
		return "", err
	}
	return l.line()
}

// receive fills the spool over one connection, until that breaks.
func (r Redis) receive(ctx context.Context, s *spool) error {
	nc, err := r.Dial(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { nc.Close() })
	var acks sync.WaitGroup
	defer acks.Wait()
	defer cancel()
	l := &link{nc: nc}
	l.in = bufio.NewReaderSize(l, 64<<10)
	if r.Login != nil {
		if _, err := l.ask(r.Login...); err != nil {
			return err
		}
	}
	if err := l.synchronize(s); err != nil {
		return err
	}
	acks.Go(func() { // Redis begins to send after one of these, and drops a replica without them
		for tick.Sleep(ctx, 100*time.Millisecond) {
			// With a real offset, WAIT would count the import as a copy. The reader notices an error.
			_, _ = nc.Write(admin.AppendCommand(nil, "REPLCONF", "ACK", "0"))
		}
	})
	_, err = l.in.WriteTo(s)
	return err
}

// synchronize asks for the commands after those in the spool, or for a snapshot if the spool is new.
func (l *link) synchronize(s *spool) error {
	if _, err := l.ask("REPLCONF", "capa", "eof", "capa", "psync2"); err != nil {
		return err
	}
	st, received := s.look()
	answer, err := l.ask("PSYNC", cmp.Or(st.Source, "?"), fmt.Sprint(received+1))
	if err != nil {
		return err
	}
	if id, ok := strings.CutPrefix(answer, "+CONTINUE "); ok { // the ID changes with a failover
		return s.update(func(st *state) { st.Source = id })
	}
	if st.Source != "" {
		return errNoContinue
	}
	if _, err := fmt.Sscanf(answer, "+FULLRESYNC %s %d", &st.Source, &st.Applied.Offset); err != nil {
		return fmt.Errorf("the source answers PSYNC with %.100q", answer)
	}
	if err := durable.Write(s.path(snapshotFile), l.snapshot); err != nil {
		return err
	}
	return s.update(func(now *state) { *now = st })
}

// snapshot copies a snapshot. Before it stands its length, or a mark that ends it. That mark stays in the file.
func (l *link) snapshot(w io.Writer) error {
	head, err := l.line()
	if err != nil {
		return err
	}
	mark, marked := strings.CutPrefix(head, "$EOF:")
	if !marked {
		size, err := strconv.ParseInt(head[1:], 10, 64)
		if err == nil {
			_, err = io.CopyN(w, l.in, size)
		}
		return err
	}
	b, end := make([]byte, 64<<10), ""
	for !strings.HasSuffix(end, mark) {
		n, err := l.in.Read(b)
		if err == nil {
			_, err = w.Write(b[:n])
		}
		if err != nil {
			return err
		}
		end = end[max(len(end)-len(mark), 0):] + string(b[max(n-len(mark), 0):n])
	}
	return nil
}
