package console

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"millrace/admin"
)

// The forms for retention and for the retry policy show the present values, and send only those that the person has changed.
// So a form that was open for a while does not undo another change: it does not resume a group that has paused itself meanwhile.

// shownInput carries the values that a form has shown at first, encoded like a query.
var shownInput = input{Name: "shown", Type: "hidden"}

// optionChoices has the options that take one of a few words, with the label of each.
var optionChoices = map[string][][2]string{
	"refs": {
		{"", "As usual: deleted like all others, unless a rule says otherwise"},
		{"acked", "Kept until all groups have acknowledged them"},
		{"delref", "Deleted, also from the pending entries"},
		{"keepref", "Deleted, but they stay pending"},
	},
	"paused": {{"no", "No"}, {"yes", "Yes: the group delivers nothing"}},
}

// optionInputs returns the inputs of a form for options.
func optionInputs(options []admin.Option, further ...input) (inputs []input) {
	for _, o := range options {
		in := input{Name: o.Name, Label: o.Label, Choices: optionChoices[o.Name]}
		if in.Choices == nil {
			in.Hint = strings.ToUpper(o.Help[:1]) + o.Help[1:] + "."
		}
		inputs = append(inputs, in)
	}
	return slices.Concat(inputs, further, []input{shownInput})
}

// present is the state that a form begins with.
type present struct {
	values admin.Values // by the name of the input
	text   string       // stands above the form
}

func presentOf(values admin.Values, sentence, help string) present {
	shown := url.Values{}
	for name, value := range values {
		shown.Set(name, value)
	}
	values[shownInput.Name] = shown.Encode()
	return present{values, sentence + " " + help}
}

func presentRetention(c *admin.Conn, a args) (present, error) {
	s, err := c.Stream(a["key"])
	return presentOf(s.Retention.Values(), s.Retention.Sentence(), `An empty field leaves a limit to the rules of stream-policies, and "off" overrides them.`), err
}

func presentRetry(c *admin.Conn, a args) (present, error) {
	r, err := c.Retry(a["key"], a["group"])
	return presentOf(r.Values(), r.Sentence(), "An empty field turns an option off."), err
}

// changed returns the posted options whose values differ from those that the form has shown.
func (a args) changed(options []admin.Option) admin.Values {
	shown, _ := url.ParseQuery(a[shownInput.Name]) // without it, all posted options count
	values := admin.Values{}
	for _, o := range options {
		if value, posted := a[o.Name]; posted && (!shown.Has(o.Name) || strings.TrimSpace(value) != shown.Get(o.Name)) {
			values[o.Name] = value
		}
	}
	return values
}

// inFormTerms returns the error of a plan in the words of its form.
func inFormTerms(options []admin.Option, err error) error {
	if errors.Is(err, admin.ErrNoOption) {
		return errors.New("no field was changed, so there is nothing to do")
	}
	if refused, ok := errors.AsType[*admin.OptionError](err); ok {
		if i := slices.IndexFunc(options, func(o admin.Option) bool { return o.Name == refused.Option }); i >= 0 {
			return &admin.OptionError{Option: options[i].Label, Err: refused.Err}
		}
	}
	return err
}

func proposeRetention(c *admin.Conn, a args) (proposal, error) {
	values, further := a.changed(admin.RetentionOptions), strings.Fields(a["options"])
	plan, deletes, err := c.PlanRetention(a["key"], values, a.now())
	if len(further) > 0 {
		if len(values) == 0 {
			plan, err = admin.Plan{Words: []string{"XCFGSET", a["key"]}}, nil
		}
		plan.Words = append(plan.Words, further...)
		plan.Effect = strings.TrimSpace(plan.Effect + " The further options are sent as they were typed. They may delete entries, now and from now on.")
	}
	return proposal{Plan: plan, harmless: !deletes && len(further) == 0}, inFormTerms(admin.RetentionOptions, err)
}

func planRetry(c *admin.Conn, a args) (admin.Plan, error) {
	plan, err := c.PlanRetry(a["key"], a["group"], a.changed(admin.RetryOptions))
	return plan, inFormTerms(admin.RetryOptions, err)
}
