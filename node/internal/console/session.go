package console

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"time"
)

// A session is a cookie. The cluster keeps nothing of it until it is logged out.
//
//	user in hex . time of the log-in in µs . time of the last page in s . HMAC-SHA256
//
// The HMAC also covers the user's stamp, so that a new password ends all sessions of the user.
const (
	cookieName    = "millrace-session"
	sessionLife   = 8 * time.Hour
	sessionIdle   = 30 * time.Minute
	maxLoginBytes = 32 << 10
	defaultUser   = "default"
)

type session struct {
	user, stamp string
	beganUS     int64 // microseconds since the Unix epoch; it also names the session
	seen        int64 // seconds since the Unix epoch
}

func (s session) seal(key []byte) string {
	text := fmt.Sprintf("%x.%d.%d.", s.user, s.beganUS, s.seen)
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text + s.stamp))
	return text + hex.EncodeToString(mac.Sum(nil))
}

// unseal returns the session in a cookie, and whether a node has made the cookie for the user's present passwords.
func unseal(cookie string, door Door) (s session, ok bool) {
	if _, err := fmt.Sscanf(cookie, "%x.%d.%d.", &s.user, &s.beganUS, &s.seen); err != nil {
		return s, false
	}
	s.stamp = door.Stamp(s.user)
	return s, s.stamp != "" && hmac.Equal([]byte(cookie), []byte(s.seal(door.Key())))
}

// over reports whether no cookie of the session is valid any more.
func (s session) over(door Door, now time.Time) bool {
	return now.Sub(time.UnixMicro(s.beganUS)) >= sessionLife || door.Ended(s.beganUS)
}

// openSession returns the session in a cookie, and whether it is valid now.
func openSession(cookie string, door Door, now time.Time) (s session, ok bool) {
	s, genuine := unseal(cookie, door)
	idle := now.Sub(time.Unix(s.seen, 0)) >= sessionIdle
	return s, genuine && !idle && !s.over(door, now)
}

func (v *view) setCookie(value string, maxAge int) {
	http.SetCookie(v.w, &http.Cookie{Name: cookieName, Value: value, MaxAge: maxAge, Path: "/ui/", HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: v.Encrypted})
}

// resume finds the user of the request. Without one, it sends the browser to the log-in and returns false. A poll
// does not keep a session alive.
func (v *view) resume() bool {
	if c, err := v.r.Cookie(cookieName); err == nil {
		if s, ok := openSession(c.Value, v.door, time.Now()); ok {
			v.User, v.stamp, v.beganUS, v.LoggedIn = s.user, s.stamp, s.beganUS, true
			if s.seen = time.Now().Unix(); !v.poll {
				v.setCookie(s.seal(v.door.Key()), 0)
			}
			return true
		}
	}
	if v.Open {
		v.User, v.stamp = defaultUser, v.door.Stamp(defaultUser)
		return true
	}
	http.Redirect(v.w, v.r, href("login", "next", v.r.URL.RequestURI()), http.StatusSeeOther)
	return false
}

func (v *view) loginForm() {
	v.Title = "Log in"
	v.add(&section{ID: "login", Form: &form{Method: "post", Action: href("login", "next", v.param("next")), Button: "Log in", Inputs: []input{
		{Name: "user", Label: "User", Value: defaultUser, Complete: "username"},
		{Name: "password", Label: "Password", Type: "password", Complete: "current-password"},
	}}})
}

func loginPage(v *view) {
	v.loginForm()
	v.render(http.StatusOK)
}

// logIn sends AUTH, so that wrong passwords are slowed, counted and logged like those of any client.
func (s *server) logIn(v *view) {
	v.loginForm()
	if err := v.readForm(maxLoginBytes); err != nil {
		v.fail(http.StatusBadRequest, err)
		return
	}
	host, _, _ := net.SplitHostPort(v.r.RemoteAddr) // net/http has made it
	if !v.enter(s.logins, host, pageTimeout) {
		return
	}
	defer s.logins.leave(host)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.r.Context()), pageTimeout) // leaving must not shorten the wait of a guess
	defer cancel()
	user, now := v.r.PostForm.Get("user"), time.Now()
	fresh := session{user, v.door.Stamp(user), now.UnixMicro(), now.Unix()} // before AUTH, so that an old password cannot get a new stamp
	err := v.connect(ctx)
	if err == nil {
		defer v.conn.Close()
		_, err = v.conn.Do("AUTH", user, v.r.PostForm.Get("password"))
	}
	if err != nil {
		v.fail(statusOf(err), err)
		return
	}
	v.setCookie(fresh.seal(v.door.Key()), 0)
	http.Redirect(v.w, v.r, cmp.Or(ownPage.FindString(v.param("next")), "/ui/"), http.StatusSeeOther)
}

// ownPage matches addresses that cannot lead a browser to another site.
var ownPage = regexp.MustCompile(`^/ui/[a-z/-]*(\?.*)?$`)

// logOut ends the session on all nodes. If that fails, the browser forgets it all the same, because somebody else may use it next.
func (s *server) logOut(v *view) {
	v.setCookie("", -1)
	if err := s.endSession(v); err != nil {
		v.loginForm()
		v.fail(http.StatusServiceUnavailable, fmt.Errorf("this browser is logged out, but a copy of its cookie may stay valid until you change the password: %w", err))
		return
	}
	http.Redirect(v.w, v.r, href("login"), http.StatusSeeOther)
}

// endSession ends the session of the request, if it has one. An idle cookie counts too, because a copy of it may be in use.
func (s *server) endSession(v *view) error {
	c, err := v.r.Cookie(cookieName)
	if errors.Is(err, http.ErrNoCookie) {
		return nil
	}
	ending, genuine := unseal(c.Value, s.door)
	if !genuine || ending.over(s.door, time.Now()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.r.Context()), changeTimeout) // closing the browser must not keep the session
	defer cancel()
	return s.door.End(ctx, ending.beganUS)
}

func (v *view) readForm(maxBytes int64) error {
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, maxBytes)
	return v.r.ParseForm()
}
