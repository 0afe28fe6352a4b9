package lua

import (
	"context"
	"fmt"
	"testing"

	gopher "github.com/yuin/gopher-lua"
)

// These tests show why the package uses only the parser of gopher-lua. If a newer release
// fails them, docs/design/lua.md needs a second look.

// An instructionCounter is the only hook of gopher-lua's virtual machine, which calls Done
// before each instruction.
type instructionCounter struct {
	context.Context
	count int
}

func (c *instructionCounter) Done() <-chan struct{} {
	c.count++
	return nil
}

func runGopher(t *testing.T, src string) (result string, instructions int) {
	state, counter := gopher.NewState(), &instructionCounter{Context: t.Context()}
	defer state.Close()
	state.SetContext(counter)
	if err := state.DoString(src); err != nil {
		t.Fatal(err)
	}
	return state.Get(-1).String(), counter.count
}

func TestGopherComputesWrongResults(t *testing.T) {
	for src, want := range map[string]string{
		"local a,b=1,2 a,b=b,a return a..b":                                    "21",
		"local function f(a,b) a,b=b,a+b return a..b end return f(1,2)":        "23",
		"local x=1 local function f() x=x+1 end pcall(error) f() return x..''": "2",
		"return '010'+0 ..''": "10",
	} {
		if ours, err := run(src, &testHost{budget: testBudget}); err != nil || string(ours.Str) != want {
			t.Errorf("%s: %v, %v; want %s", src, ours, err, want)
		}
		if theirs, _ := runGopher(t, src); theirs == want {
			t.Errorf("%s: gopher-lua is right now", src)
		}
	}
}

// TestGopherHidesWorkInInstructions runs operators on short and on long operands. A meter must
// tell the two apart, so each of these operators would have to become a call into Go.
func TestGopherHidesWorkInInstructions(t *testing.T) {
	for _, operation := range []string{"x=s==u", "x=s<u", "x=s+1", "x=-s", "x=s..u", "x=t[s]", "t[s]=1", "x={a=1,[s]=1}", "for i=s,0 do end"} {
		script := func(n int, statement string) string {
			return fmt.Sprintf("local s,u,t,x=(' '):rep(%d)..1,(' '):rep(%[1]d)..1,{a=1} pcall(function() %s end) return 1", n, statement)
		}
		cost := func(n int) int {
			with, without := &testHost{budget: testBudget}, &testHost{budget: testBudget}
			run(script(n, operation), with)
			run(script(n, ""), without)
			return with.spent - without.spent
		}
		const short, long = 1, 1 << 17
		if cost(long) < cost(short)+10 {
			t.Errorf("%s costs %d units for short operands and %d for long ones", operation, cost(short), cost(long))
		}
		_, few := runGopher(t, script(short, operation))
		if _, many := runGopher(t, script(long, operation)); many != few {
			t.Errorf("%s: gopher-lua counts %d and %d instructions", operation, few, many)
		}
	}
}
