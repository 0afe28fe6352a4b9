package votes

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The small bounds run in make test, and the large ones with TEST_LONG.
var (
	oneLoss     = bound{name: "one loss", from: founded, terms: 2, records: 3, writes: 1, losses: 1}
	oneCopy     = bound{name: "a copy", from: founded, terms: 2, records: 2, writes: 1, crashes: 1, losses: 1, copies: true}
	growth      = bound{name: "growth", from: growing, terms: 2, records: 3, writes: 1, losses: 1, beyond: true}
	afterGrowth = bound{name: "after growth", from: grown, terms: 2, records: 4, losses: 1, beyond: true}

	threeTerms      = bound{name: "three terms", from: founded, terms: 3, records: 3, writes: 1, losses: 1, beyond: true}
	twoWrites       = bound{name: "two writes and a crash", from: founded, terms: 2, records: 3, writes: 2, crashes: 1, losses: 1, beyond: true}
	twoLosses       = bound{name: "two losses", from: founded, terms: 2, records: 3, writes: 1, losses: 2}
	twoLossesBeyond = bound{name: "two losses beyond the limit", from: founded, terms: 2, records: 2, writes: 1, losses: 2, beyond: true}
	oldCopy         = bound{name: "a copy and three terms", from: founded, terms: 3, records: 3, writes: 1, losses: 1, copies: true}
	longGrowth      = bound{name: "growth with four records", from: growing, terms: 2, records: 4, writes: 1, losses: 1, beyond: true}
	slowGrowth      = bound{name: "growth with three terms", from: growing, terms: 3, records: 4, losses: 1}
	copyReturns     = bound{name: "growth, a copy and its original", from: growing, terms: 2, records: 3, crashes: 1, losses: 2, copies: true}
	copyMeets       = bound{name: "after growth, three terms", from: grown, terms: 3, records: 4, losses: 1, beyond: true}
	crashAndLoss    = bound{name: "after growth, a crash", from: grown, terms: 2, records: 4, crashes: 1, losses: 1, beyond: true}
	lossesOfGrowth  = bound{name: "after growth, two losses", from: grown, terms: 2, records: 4, losses: 2}

	small = []bound{oneLoss, oneCopy, growth, afterGrowth}
	large = []bound{threeTerms, twoWrites, twoLosses, twoLossesBeyond, oldCopy, longGrowth, slowGrowth, copyReturns, copyMeets, crashAndLoss, lossesOfGrowth}
)

func long() bool { return os.Getenv("TEST_LONG") != "" }

func TestPromisesHoldInAllStates(t *testing.T) {
	bounds := small
	if testing.Short() {
		bounds = []bound{afterGrowth}
	} else if long() {
		bounds = slices.Concat(small, large)
	}
	for _, b := range bounds {
		t.Run(b.name, func(t *testing.T) {
			o := search(b, Rules{})
			t.Logf("%d states", o.states)
			if o.story != "" {
				t.Error(o.story)
			}
		})
	}
}

// needed has, for each clause that the search needs, a bound in which it finds harm without that clause.
// The deep ones take more than 10,000 states.
var needed = map[Clause]struct {
	in   bound
	deep bool
}{
	"crashed-waits":           {in: oneLoss},
	"forgetful-waits":         {in: oneLoss},
	"forgotten-vote":          {in: oneLoss, deep: true},
	"newer-log":               {in: oneLoss},
	"outdated-candidate":      {in: growth, deep: true},
	"pair-waits":              {in: growth, deep: true},
	"rival-was-rolled-back":   {in: crashAndLoss},
	"alone-waits":             {in: growth},
	"forgetful-alone-waits":   {in: growth},
	"forgetful-needs-map":     {in: growth},
	"later-voters":            {in: growth},
	"nonvoter-is-ahead":       {in: growth},
	"served-alone":            {in: copyMeets, deep: true},
	"committed-voters-count":  {in: copyMeets},
	"only-voter-forgot":       {in: growth},
	"leader-rolled-back":      {in: oneLoss},
	"later-term":              {in: oneLoss},
	"too-few-intact":          {in: oneLoss},
	"confirm-behind":          {in: oneLoss},
	"confirm-other-records":   {in: oldCopy, deep: true},
	"term-forgotten":          {in: oneLoss},
	"state-has-later-term":    {in: twoLossesBeyond, deep: true},
	"lacks-committed":         {in: growth, deep: true},
	"two-authors":             {in: twoWrites, deep: true},
	"logs-rejoin":             {in: growth, deep: true},
	"leader-lost-own-records": {in: longGrowth, deep: true},
	"outdated-leader":         {in: growth, deep: true},
}

// TestSearchNeedsClause leaves out one clause at a time. With -v it prints each story.
func TestSearchNeedsClause(t *testing.T) {
	for c, n := range needed {
		if n.deep && !long() {
			continue
		}
		t.Run(string(c), func(t *testing.T) {
			o := search(n.in, Rules{without: []Clause{c}})
			if o.story == "" {
				t.Fatalf("all promises hold in %d states", o.states)
			}
			t.Logf("after %d states:%s", o.states, o.story)
		})
	}
}

// In version 1.0.0, an only voter elected itself without asking, and intact replicas halted for it.
func TestSearchFindsTheRollbackOfVersion100(t *testing.T) {
	o := search(afterGrowth, Rules{without: []Clause{
		"alone-waits", "forgetful-alone-waits", "forgetful-needs-map", "later-voters", "nonvoter-is-ahead", "outdated-candidate", "pair-waits", "outdated-leader",
	}})
	if !strings.Contains(o.story, "A forgets all after record 1") || !strings.Contains(o.story, "A tries to elect itself") {
		t.Errorf("the story is another one: %s", o.story)
	}
	t.Log(o.story)
}

// A new clause must be needed by the search, or have a reason in rules_test.go.
func TestEveryClauseIsAccountedFor(t *testing.T) {
	source, err := os.ReadFile("rules.go")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`when\("([a-z-]+)"`).FindAllSubmatch(source, -1)
	for _, m := range found {
		_, isNeeded := needed[Clause(m[1])]
		if _, stays := kept[Clause(m[1])]; isNeeded == stays {
			t.Errorf("%s: needed %v, kept %v", m[1], isNeeded, stays)
		}
	}
	if len(found) != len(needed)+len(kept) {
		t.Errorf("rules.go has %d clauses, and the tests name %d", len(found), len(needed)+len(kept))
	}
}
