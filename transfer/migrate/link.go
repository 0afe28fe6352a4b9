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
	"millrace/internal/base/tick"
)

// silence is the time without a byte after which a link is broken. Redis pings its replicas every ten seconds.
const silence = time.Minute

// valkeyVersion is the version that the import states to Valkey, which sends a snapshot in the newest format of that
// version. A replica that states none gets the format of 7.2, and no snapshot at all if a field of a hash expires.
const valkeyVersion = "9.0.0"

var (
	// errSnapshot is wrapped by the error of a link that broke after the source had begun a snapshot for it.
	errSnapshot = errors.New("the snapshot has not arrived")
	// errNoContinue is wrapped by the error of a source that cannot send the commands after those in the spool.
	errNoContinue = errors.New("the import cannot go on: delete the imported keys, and begin with a new spool")
)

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

// ask sends a command whose reply is one line.
func (l *link) ask(words ...string) (string, error) {
	if _, err := l.nc.Write(admin.AppendCommand(nil, words...)); err != nil {
		return "", err
	}
	return l.line()
}

// receive fills the spool over one connection, until that breaks. Without follow it returns nil after the snapshot.
func (m *master) receive(ctx context.Context, s *spool, follow bool) error {
	addr, err := m.locate(ctx)
	if err != nil {
		return err
	}
	if st, received := s.look(); st.Source != "" {
		if err := m.checkBacklog(ctx, addr, st.Source, received); err != nil {
			return err
		}
	}
	nc, err := m.redis.Dial(ctx, addr)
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
	if m.redis.Login != nil {
		if _, err := l.ask(m.redis.Login...); err != nil {
			return err
		}
	}
	if err := l.synchronize(s); err != nil || !follow {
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

// checkBacklog returns an error if the server at addr lacks the commands after an offset. It would answer PSYNC with a
// snapshot then, and fork for it, although the import has no use for one.
func (m *master) checkBacklog(ctx context.Context, addr, id string, offset int64) error {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	c, err := m.redis.connect(ctx, addr)
	if err != nil {
		return err
	}
	defer c.Close()
	replication, err := readInfo(c, "all")
	if admin.Refused(err, "ERR") { // a managed server may lack INFO
		return nil
	}
	if err != nil {
		return err
	}
	return replication.continues(id, offset)
}

// continues returns nil if a server with this INFO has the commands that follow offset in the history id.
func (i info) continues(id string, offset int64) error {
	next := offset + 1
	switch {
	case i["loading"] == "1":
		return admin.Refusal("LOADING the source loads its data")
	case i["master_link_status"] == "down":
		return admin.Refusal("NOMASTERLINK the source is a replica without its master")
	case id != i["master_replid"] && id != i["master_replid2"]:
		return fmt.Errorf("the source is another server, or has started anew; %w", errNoContinue)
	case id != i["master_replid"] && next > i.number("second_repl_offset"):
		return fmt.Errorf("the source has lost %d bytes of commands in a failover, which the import has received; %w",
			next-i.number("second_repl_offset"), errNoContinue)
	case i["role"] != "master" && offset > i.number("master_repl_offset"):
		return admin.Refusal("TRYAGAIN the source is a replica, and is behind the import")
	case i["repl_backlog_active"] != "1" || next < i.number("repl_backlog_first_byte_offset"):
		return fmt.Errorf("the source has dropped the commands since the last connection, because its repl-backlog-size is too small; %w", errNoContinue)
	}
	return nil
}

// synchronize asks for the commands after those in the spool, or for a snapshot if the spool is new.
func (l *link) synchronize(s *spool) error {
	if _, err := l.ask("REPLCONF", "capa", "eof", "capa", "psync2"); err != nil {
		return err
	}
	if _, err := l.ask("REPLCONF", "version", valkeyVersion); err != nil && !admin.Refused(err, "ERR") { // Redis lacks the option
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
		return fmt.Errorf("the source offers only a new snapshot; %w", errNoContinue)
	}
	if _, err := fmt.Sscanf(answer, "+FULLRESYNC %s %d", &st.Source, &st.Applied.Offset); err != nil {
		return fmt.Errorf("the source answers PSYNC with %.100q", answer)
	}
	if err := s.writeSnapshot(l.snapshot); err != nil {
		return fmt.Errorf("%w: %w", errSnapshot, err)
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
	b := make([]byte, 64<<10)
	var tail []byte // the last bytes, as many as the mark has
	for string(tail) != mark {
		n, err := l.in.Read(b)
		if err != nil {
			return err
		}
		if _, err := w.Write(b[:n]); err != nil {
			return err
		}
		tail = append(tail, b[max(n-len(mark), 0):n]...)
		tail = tail[max(len(tail)-len(mark), 0):]
	}
	return nil
}
