package admin

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/resp"
)

// Slow is a row of SLOWLOG GET.
type Slow struct {
	Node    string    `json:"node"` // the address of its node; the caller sets it
	Time    time.Time `json:"time"`
	Seconds float64   `json:"seconds"`
	Command string    `json:"command"`
	Client  string    `json:"client"`
}

// SlowLog returns the newest slow commands of the node.
func (c *Conn) SlowLog(count int) ([]Slow, error) {
	v, err := c.Do("SLOWLOG", "GET", strconv.Itoa(count))
	return each(v, func(v resp.Value) Slow {
		return Slow{Time: time.Unix(at(v, 1).Int, 0).UTC(), Seconds: float64(at(v, 2).Int) / 1e6, Command: Line(each(at(v, 3), Plain)), Client: Plain(at(v, 4))}
	}), err
}

// Setting is a parameter of CONFIG GET.
type Setting struct {
	Node  string `json:"node"` // the address of its node; the caller sets it
	Name  string `json:"name"`
	Value Text   `json:"value"`
}

// Settings returns the parameters that match a pattern, by name. The node itself hides the password.
func (c *Conn) Settings(pattern string) ([]Setting, error) {
	words, err := c.Strings("CONFIG", "GET", pattern)
	out := []Setting{}
	for i := 0; i+1 < len(words); i += 2 {
		out = append(out, Setting{Name: words[i], Value: Text(words[i+1])})
	}
	slices.SortFunc(out, func(a, b Setting) int { return cmp.Compare(a.Name, b.Name) })
	return out, err
}

// User is a row of ACL LIST.
type User struct {
	Name  Text `json:"name"`
	Rules Text `json:"rules"` // without the hashes of passwords
}

var passwordHash = regexp.MustCompile(` #[0-9a-f]{64}`)

// Users returns the users of the cluster.
func (c *Conn) Users() ([]User, error) {
	v, err := c.Do("ACL", "LIST")
	return each(v, func(v resp.Value) User {
		name, rules, _ := strings.Cut(strings.TrimPrefix(Plain(v), "user "), " ")
		return User{Text(name), Text(passwordHash.ReplaceAllString(rules, " #(hidden)"))}
	}), err
}
