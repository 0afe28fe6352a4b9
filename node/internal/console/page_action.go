package console

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"time"

	"millrace/admin"
)

// actionPage leads through an action:
//
//  1. It asks for the inputs, if there are any.
//  2. It shows the command and its effect.
//  3. It runs the command if a POST confirms exactly this one. If the command has changed since, it goes back to 2.
func actionPage(v *view) error {
	name := v.r.PathValue("action")
	act, ok := actions[name]
	if !ok {
		return admin.Refusal("ERR no such action")
	}
	v.Title = act.title
	if err := v.readForm(maxFormBytes); err != nil {
		return err
	}
	a, posted := v.actionArgs(&act), v.r.PostForm
	if v.query.Has("key") && act.onKey == nil {
		v.Above = []link{aboveStream, streamLink(a["key"])}
	}
	if v.query.Has("key") && v.query.Has("group") {
		v.Above = append(v.Above, groupLink(a["key"], a["group"]))
	}
	if v.r.Method != http.MethodPost && !v.may(a.words(act.command)...) {
		return admin.Refusal("NOPERM This user may not do that, or the console is read-only.") // a confirmation is left to the router, which also logs it
	}
	if v.r.Method != http.MethodPost && len(act.inputs) > 0 {
		return v.firstInputs(&act, a)
	}
	p, err := act.proposal(v, a)
	if err != nil {
		v.askInputs(&act, a)
		return err
	}
	if posted.Get("confirm") != fingerprint(p.Plan, p.unshown...) {
		v.preview(&act, a, p)
		return nil
	}
	if !p.harmless && admin.ParseText(posted.Get("retyped")) != a[act.retype] {
		v.preview(&act, a, p)
		return errors.New("the name is not the same, so nothing was done")
	}
	v.confirmed = true
	answer, err := p.run()
	if err != nil {
		if !errors.Is(err, admin.ErrInDoubt) {
			v.askInputs(&act, a)
		}
		return err
	}
	back := href(act.back, "key", a["key"], "group", a["group"], "db", a["db"], "end", a["end"], "done", name, "reply", shortReply.FindString(answer))
	http.Redirect(v.w, v.r, back, http.StatusSeeOther)
	return errAnswered
}

// actionArgs returns the parameters of the address, the posted inputs, and the time of the preview.
func (v *view) actionArgs(act *action) args {
	a := v.params()
	for _, in := range act.inputs {
		if delete(a, in.Name); v.r.PostForm.Has(in.Name) { // an option that is missing is not the same as an empty one
			a[in.Name] = v.r.PostForm.Get(in.Name)
		}
	}
	a["now"] = cmp.Or(v.r.PostForm.Get("now"), fmt.Sprint(time.Now().UnixMilli()))
	return a
}

// fingerprint names the command of a plan in the form that confirms it.
func fingerprint(p admin.Plan, unshown ...string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(admin.Line(slices.Concat(p.Words, unshown)))))
}

// firstInputs adds the form for the inputs of an action, filled with the present values if it has any.
func (v *view) firstInputs(act *action, a args) (err error) {
	var p present
	if act.present != nil {
		if p, err = act.present(v.conn, a); err != nil {
			return err
		}
		v.add(&section{ID: "present", Notes: []note{{Text: p.text}}})
	}
	v.askInputs(act, p.values)
	return nil
}

// askInputs adds the form for the inputs of an action, with values by their names.
func (v *view) askInputs(act *action, values map[string]string) {
	f := &form{Method: "post", Action: v.here(), Button: "Preview"}
	for _, in := range act.inputs {
		in.Value = cmp.Or(values[in.Name], in.Value)
		f.Inputs = append(f.Inputs, in)
	}
	if f.Inputs != nil {
		v.add(&section{ID: "inputs", Title: v.query.Get("name"), Form: f})
	}
}

// preview adds the command, its effect, and the form that confirms it.
func (v *view) preview(act *action, a args, p proposal) {
	f := &form{Method: "post", Action: v.here(), Button: act.title, Danger: !p.harmless, Inputs: []input{
		{Name: "confirm", Type: "hidden", Value: fingerprint(p.Plan, p.unshown...)}, {Name: "now", Type: "hidden", Value: a["now"]},
	}}
	if act.present != nil {
		f.Button = "Save"
	}
	for _, in := range act.inputs {
		if value, posted := a[in.Name]; posted {
			f.Inputs = append(f.Inputs, input{Name: in.Name, Type: "hidden", Value: value})
		}
	}
	if !p.harmless {
		f.Inputs = append(f.Inputs, input{Name: "retyped", Label: "Type the name to confirm", Hint: admin.Text(a[act.retype]).String()})
	}
	v.add(&section{ID: "plan", Code: admin.Line(p.Words), Notes: []note{{Text: p.Effect}}})
	v.add(&section{ID: "confirm", Form: f, Links: slices.Concat(v.wayBack(act, a, p.key), p.others)})
	if p.element != nil {
		p.key.showElement(v.add(&section{ID: "entry"}), p.element)
	}
}

// wayBack returns the link that leaves a preview without a change. k is the queue of the action, or nil.
func (v *view) wayBack(act *action, a args, k *key) []link {
	back := href("")
	switch {
	case k != nil:
		back = href(k.kind, "key", a["key"], "db", a["db"], "end", a["end"])
	case len(v.Above) > 0:
		back = v.Above[len(v.Above)-1].Href
	case len(act.inputs) == 0: // otherwise act.back may be the page of a stream that is yet to be made
		back = href(act.back)
	}
	return []link{{Text: "Cancel", Href: back}}
}

// shortReply matches the replies that an address may carry. Anybody can make up an address, so it must not carry free text.
var shortReply = regexp.MustCompile(`^([\d-]{1,41}|OK|nothing)$`)

// Done returns a sentence about the action that has led to this page, or "".
func (v *view) Done() string {
	act, ok := actions[v.param("done")]
	if !ok {
		return ""
	}
	answer := shortReply.FindString(v.param("reply"))
	if act.outcome != nil {
		return act.outcome(answer)
	}
	return act.title + ": the node answered " + cmp.Or(answer, "OK") + "."
}
