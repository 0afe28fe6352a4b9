package console

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"time"
)

// A session is a cookie, and nothing on the node:
//
//	user in hex . time of the log-in . time of the last page . HMAC-SHA256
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
	began, seen int64 // seconds since the Unix epoch
}

func (s session) seal(key []byte) string {
	text := fmt.Sprintf("%x.%d.%d.", s.user, s.began, s.seen)
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text + s.stamp))
	return text + hex.EncodeToString(mac.Sum(nil))
}

// openSession returns the session in a cookie, and whether it is valid now.
func openSession(cookie string, door Door, now time.Time) (s session, ok bool) {
	if _, err := fmt.Sscanf(cookie, "%x.%d.%d.", &s.user, &s.began, &s.seen); err != nil {
		return s, false
	}
	s.stamp = door.Stamp(s.user)
	return s, hmac.Equal([]byte(cookie), []byte(s.seal(door.Key()))) && s.stamp != "" &&
		now.Sub(time.Unix(s.began, 0)) < sessionLife && now.Sub(time.Unix(s.seen, 0)) < sessionIdle
}

func (v *view) setCookie(value string, maxAge int) {
	http.SetCookie(v.w, &http.Cookie{Name: cookieName, Value: value, MaxAge: maxAge, Path: "/ui/", HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: v.Encrypted})
}

// resume finds the user of the request. Without one, it sends the browser to the log-in and returns false. A poll
// does not keep a session alive.
func (v *view) resume() bool {
	if c, err := v.r.Cookie(cookieName); err == nil {
		if s, ok := openSession(c.Value, v.door, time.Now()); ok {
			v.User, v.stamp, v.LoggedIn = s.user, s.stamp, true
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
	user, now := v.r.PostForm.Get("user"), time.Now().Unix()
	fresh := session{user, v.door.Stamp(user), now, now} // before AUTH, so that an old password cannot get a new stamp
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

func logOut(v *view) {
	v.setCookie("", -1)
	http.Redirect(v.w, v.r, href("login"), http.StatusSeeOther)
}

func (v *view) readForm(maxBytes int64) error {
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, maxBytes)
	return v.r.ParseForm()
}
