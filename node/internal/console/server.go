package console

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"hash/crc32"
	"html/template"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"millrace/admin"
)

// Door is the console's way into its node.
type Door interface {
	// Admit returns an error for people to read if a request may not use the console at all.
	Admit(r *http.Request) (Visit, error)
	// Dial returns a connection for a user that had stamp when it logged in. Without a user, it has to send AUTH.
	Dial(from netip.AddrPort, user, stamp string) (net.Conn, error)
	// May reports whether such a connection may run a command.
	May(user string, command []string) bool
	// MayUseDatabaseZero reports whether a user may see the keys of the database in which such a connection starts.
	MayUseDatabaseZero(user string) bool
	// Stamp returns a secret text that changes with the user's passwords, or "" if the user cannot log in.
	Stamp(user string) string
	// Key returns the key that signs cookies.
	Key() []byte
	// End ends a session on all nodes. The time of its log-in names it, in microseconds since the Unix epoch.
	End(ctx context.Context, beganUS int64) error
	// Ended reports whether End was called for a session, on any node.
	Ended(beganUS int64) bool
}

// Visit is the node's knowledge about a request.
type Visit struct {
	Encrypted bool // it came over TLS
	Local     bool // from the node's own machine
	Open      bool // the default user needs no password
	ReadOnly  bool
}

// The bounds of a node's console. A request that gets no place within pageTimeout is answered 503, and a tail at once.
const (
	maxPages      = 6 // that are made at once
	maxTails      = 16
	maxLogins     = 8
	pageTimeout   = 6 * time.Second // more than MILLRACE STATUS waits for a shard
	changeTimeout = 20 * time.Second
	writeTimeout  = 10 * time.Second
	maxFormBytes  = 1 << 20
	maxReplyBytes = 21 << 20 // the largest entry, of 17 MiB, and a page of others
	pageRows      = 50
)

// policy lets a page load nothing but the console's own files, and keeps it out of the frames of other sites.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

//go:embed static page.html
var files embed.FS

// layout is parsed at the first request, so that other subcommands of the binary do not pay for it.
var layout = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("page.html").Funcs(template.FuncMap{"static": staticURL}).ParseFS(files, "page.html"))
})

// staticURL returns the address of a file. It changes with the content, so that browsers may keep the file for ever.
func staticURL(name string) (string, error) {
	b, err := files.ReadFile("static/" + name)
	return fmt.Sprintf("/ui/static/%s?v=%x", name, crc32.ChecksumIEEE(b)), err
}

type server struct {
	door                 Door
	pages, tails, logins *places
}

// New returns the handler for all paths below /ui/. The caller checks the header Host.
func New(door Door) http.Handler {
	s := &server{door: door, pages: &places{most: maxPages}, tails: &places{most: maxTails}, logins: &places{most: maxLogins}}
	mux := http.NewServeMux()
	handle := func(pattern string, fill func(*view) error) {
		mux.Handle(pattern, s.admitted(func(v *view) { s.servePage(v, fill) }))
	}
	for _, p := range menu {
		handle("GET /ui/"+cmp.Or(p.path, "{$}"), p.fill)
	}
	for pattern, fill := range innerPages {
		handle(pattern, fill)
	}
	mux.Handle("GET /ui/tail/events", s.admitted(s.serveTail))
	mux.Handle("GET /ui/login", s.admitted(loginPage))
	mux.Handle("POST /ui/login", s.admitted(s.logIn))
	mux.Handle("POST /ui/logout", s.admitted(s.logOut))
	mux.HandleFunc("GET /ui/static/{file}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
		http.ServeFileFS(w, r, files, "static/"+r.PathValue("file"))
	})
	return http.NewCrossOriginProtection().Handler(mux)
}

// TakesForm reports whether the console reads the body of a request.
func TakesForm(r *http.Request) bool {
	return r.Method == http.MethodPost && strings.HasPrefix(r.URL.Path, "/ui/")
}

// admitted returns a handler that calls serve if the door admits the request.
func (s *server) admitted(serve func(*view)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", policy)
		w.Header().Set("Referrer-Policy", "same-origin")
		visit, err := s.door.Admit(r)
		v := &view{Visit: visit, w: w, r: r, door: s.door, query: r.URL.Query(), poll: r.Header.Get("Millrace-Poll") != ""}
		if err != nil {
			v.fail(http.StatusForbidden, err)
			return
		}
		serve(v)
	}
}

var errBusy = errors.New("the console of this node is busy: try again, or use another node")

// places bounds the requests of one kind. One holder, a user or an address, gets half of them at most, so that it cannot keep all others out.
type places struct {
	most int

	mu      sync.Mutex
	holders []string // guarded by mu
}

// take reports whether holder gets a place. It has to leave that again.
func (p *places) take(holder string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	own := 0
	for _, h := range p.holders {
		if h == holder {
			own++
		}
	}
	if len(p.holders) == p.most || own == p.most/2 {
		return false
	}
	p.holders = append(p.holders, holder)
	return true
}

func (p *places) leave(holder string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.holders, holder)
	p.holders = slices.Delete(p.holders, i, i+1)
}

// enter takes a place. If none is free within wait, it answers the request and returns false.
func (v *view) enter(p *places, holder string, wait time.Duration) bool {
	for began := time.Now(); !p.take(holder); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > wait || v.r.Context().Err() != nil {
			v.fail(http.StatusServiceUnavailable, errBusy)
			return false
		}
	}
	return true
}

// connect opens v.conn for the user of v, until ctx ends.
func (v *view) connect(ctx context.Context) error {
	from, _ := netip.ParseAddrPort(v.r.RemoteAddr) // net/http has made it
	nc, err := v.door.Dial(from, v.User, v.stamp)
	if err != nil {
		return admin.Refusal(err.Error())
	}
	if v.conn != nil {
		v.conn.Close()
	}
	v.conn = admin.NewConn(ctx, guardedConn{nc, v}, maxReplyBytes)
	v.conn.Brief = true
	return nil
}

// guardedConn holds back the commands that the ACL would refuse, because pages and their polls would fill ACL LOG with them.
type guardedConn struct {
	net.Conn
	v *view
}

// Permit is called by admin.Conn before each command. A log-in and a confirmed change are the user's own attempts, so the node
// gets them in any case, and logs its refusal.
func (c guardedConn) Permit(words []string) error {
	if c.v.User == "" || c.v.confirmed {
		return nil
	}
	return c.v.need(words...)
}

// errAnswered is returned by a page that has written its own answer.
var errAnswered = errors.New("answered")

// servePage finds the user, takes a place, connects, lets fill add the sections, and sends the page.
func (s *server) servePage(v *view, fill func(*view) error) {
	if !v.resume() || !v.enter(s.pages, v.User, pageTimeout) {
		return
	}
	defer s.pages.leave(v.User)
	timeout := pageTimeout
	if v.r.Method == http.MethodPost {
		timeout = changeTimeout
	}
	ctx, cancel := context.WithTimeout(v.r.Context(), timeout)
	defer cancel()
	v.r = v.r.WithContext(ctx) // for a page that connects again
	err := v.connect(ctx)
	if err == nil {
		defer func() { v.conn.Close() }()
		err = fill(v)
	}
	switch {
	case err == nil:
		v.render(http.StatusOK)
	case !errors.Is(err, errAnswered):
		v.fail(statusOf(err), err)
	}
}

// statusOf returns the HTTP status for the error of a page.
func statusOf(err error) int {
	switch {
	case admin.Refused(err, "NOPERM", "NOAUTH", "WRONGPASS"):
		return http.StatusForbidden
	case admin.Refused(err, "ERR no such", "NOGROUP"):
		return http.StatusNotFound
	case errors.Is(err, admin.ErrNoReply), admin.Refused(err, "CLUSTERDOWN", "TRYAGAIN", "OVERLOADED", "NOSPACE", "INDOUBT", "TIERLOST"):
		return http.StatusServiceUnavailable
	}
	return http.StatusBadRequest
}

// sentence returns an error for people to read.
func sentence(err error) string {
	switch {
	case errors.Is(err, admin.ErrInDoubt):
		return "The outcome is unknown: look before you repeat."
	case errors.Is(err, admin.ErrNoReply):
		return "The node did not answer in time, or its answer was too large."
	}
	text := admin.Text(err.Error()).String()
	return strings.ToUpper(text[:1]) + text[1:]
}

// fail answers with the page so far, and an error at its top.
func (v *view) fail(status int, err error) {
	v.Title, v.Error = cmp.Or(v.Title, http.StatusText(status)), sentence(err)
	for _, s := range v.Sections {
		s.Empty = "" // it is not known that there is nothing
	}
	v.render(status)
}

// render sends the page, or 304 if the browser has the same one.
func (v *view) render(status int) {
	var page bytes.Buffer
	if err := layout().Execute(&page, v); err != nil {
		http.Error(v.w, err.Error(), http.StatusInternalServerError)
		return
	}
	tag := fmt.Sprintf(`"%x"`, crc32.ChecksumIEEE(page.Bytes()))
	v.w.Header().Set("ETag", tag)
	if status == http.StatusOK && v.r.Header.Get("If-None-Match") == tag {
		v.w.WriteHeader(http.StatusNotModified)
		return
	}
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.allowWriting()
	v.w.WriteHeader(status)
	_, _ = page.WriteTo(v.w) // fails only if the browser is gone
}

// allowWriting gives the browser writeTimeout to take the next bytes, so that it cannot keep its place by not reading.
func (v *view) allowWriting() {
	_ = http.NewResponseController(v.w).SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only without a connection
}
