package lua

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"millrace/resp"
)

// longStrings declares two equal strings of 1 MiB that share no memory.
const longStrings = "local s,u=('x'):rep(2^20),('x'):rep(2^20) "

// endless are scripts that only the budget ends. Each repeats one way to work or allocate.
var endless = map[string]string{
	"while":             "while true do end",
	"repeat":            "repeat until false",
	"for":               "for i=1,2,0 do end for i=2,1,0 do end",
	"iterator":          "for _ in type,1 do end",
	"tail calls":        "local function f() return f() end f()",
	"pcall":             "while true do pcall(function() while true do end end) end",
	"xpcall":            "local function f() while true do xpcall(f,f) end end f()",
	"errors":            "while true do pcall(error) end",
	"deep errors":       "local function f() return " + strings.Repeat("-(", 190) + "f()" + strings.Repeat(")", 190) + " end while true do pcall(f) end",
	"long errors":       longStrings + "while true do pcall(function() error(s) end) end",
	"metamethods":       "local t=setmetatable({},{__index=function(t,k) return t[k] end}) while true do pcall(function() return t.x end) end",
	"index chain":       "local t={} for i=1,90 do t=setmetatable({},{__index=t}) end while true do local x=t.x end",
	"doubling":          "local s='x' while true do s=s..s end",
	"appending":         "local s='' while true do s=s..'x' end",
	"number texts":      "while true do local s=1e-300 ..1/3 end",
	"rep":               "return ('x'):rep(2^20):rep(2^40)",
	"one rep":           "return #('x'):rep(2^25)",
	"tables":            "local t while true do t={t} end",
	"closures":          "local f while true do local g=f f=function() return g end end",
	"array":             "local t={} for i=1,1e9 do t[i]=i end",
	"sparse array":      "local t={} for i=1,1e9 do t[i*1e6]=i end",
	"lookups":           "local t={} for i=1,6e4 do t[-i]=i end while true do for i=1,6e4 do local x=t[-i] end end",
	"churn":             longStrings + "local t={[s]=1,a=1,b=1,c=1,d=1,e=1,f=1,g=1} for i=2,1e9 do t[i]=1 t[i]=nil end",
	"next after delete": "local t={} for i=1,5e4 do t[i],t[-i]=1,1 end for k in pairs(t) do t[k]=nil end while true do next(t) end",
	"length":            "local t={} for i=1,1e5 do t[i]=1 end for i=2,1e5 do t[i]=nil end while true do local n=#t end",
	"insert":            "local t={} while true do table.insert(t,1,t) end",
	"insert below":      "table.insert({},-2^31,1)",
	"sort":              "local t={} for i=1,1e4 do t[i]=-i end while true do table.sort(t) end",
	"concat":            longStrings + "local t={} for i=1,1e4 do t[i]='' end table.concat(t,s)",
	"varargs":           "local function f(...) return f(1,...) end f()",
	"unpack":            "while true do unpack({},1,7000) end",
	"long lists":        "local t={} for i=1,7000 do t[i]=pcall end while true do pcall(unpack(t)) end",
	"equality":          longStrings + "while s==u do end",
	"order":             longStrings + "while s<=u do end",
	"long keys":         longStrings + "local t={} for i=1,8 do t[s..i]=1 end u=u..9 while true do local x=t[u] end",
	"hashed keys":       longStrings + "local t={[s]=1} for i=1,20 do t[-i]=1 end while t[u] do end",
	"coercion":          "local s=(' '):rep(2^16)..1 while true do local x=s+1 end",
	"hard numbers":      "while true do tonumber('2.4703282292062327e-324') end",
	"halfway numbers":   "while true do tonumber('9007199254740993.0000000000000000000') end",
	"format":            "while true do string.format('%.99e',5e-324) end",
	"format integers":   "while true do string.format('%d%x%c',1,2,3) end",
	"tostring":          "while true do tostring(type) end",
	"fmod":              "while true do math.fmod(1e308,3e-308) end",
	"powers":            "while true do local x=1.1^0.3 end",
	"arc sine":          "while true do math.asin(0.9) end",
	"subnormals":        "while true do math.atan2(1e-320,1e-160) math.exp(1e-160) end",
	"backtracking":      "string.find(('a'):rep(40),('a*'):rep(40)..'b')",
	"lazy pattern":      longStrings + "s:find('.-.-y')",
	"long set":          longStrings + "s:find('['..('a'):rep(1e4)..']')",
	"balance":           longStrings + "s:find('%bxy')",
	"back reference":    longStrings + "s:find('(x*)%1y')",
	"plain find":        longStrings + "s:find(u:sub(2^19)..'y',1,true)",
	"gsub":              longStrings + "s:gsub('',u)",
	"upper":             longStrings + "while true do s:upper() end",
	"sha1":              longStrings + "while true do redis.sha1hex(s) end",
	"commands":          longStrings + "while true do redis.call('echo',s) end",
	"shared json":       "local t={} for i=1,60 do t={t,t} end cjson.encode(t)",
	"sparse json":       "cjson.encode_sparse_array(false,0) cjson.encode({[2^31-1]=1})",
	"json escapes":      "local s=('\\0'):rep(2^20) while true do cjson.encode(s) end",
	"json arrays":       "local s='['..('[],'):rep(1e5)..'1]' while true do cjson.decode(s) end",
	"json strings":      "local s='\"'..('xxxxxxxxxxxxxxxx\\\\n'):rep(5e4)..'\"' while true do cjson.decode(s) end",
	"shared msgpack":    "local t={} for i=1,15 do t={t,t,t,t,t,t} end cmsgpack.pack(t)",
	"msgpack lengths":   "local s=('\\221\\255\\255\\255\\255'):rep(150) while true do pcall(cmsgpack.unpack,s) end",
	"struct":            "local f=('i32'):rep(7000) local s=('x'):rep(32*7000) while true do struct.unpack(f,s) end",
	"shared reply":      "local t={} for i=1,50 do t={t,t} end return t",
	"shared map reply":  "local t={} for i=1,50 do t={map={[t]=t}} end return t",
}

// allocated returns the bytes that fn allocates, whether or not they are freed.
func allocated(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestBudgetEndsEveryScript(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	const maxAllocated = 4 * testMemory
	for name, src := range endless {
		t.Run(name, func(t *testing.T) {
			n := allocated(func() {
				if reply, err := run(src, &testHost{budget: testBudget}); !errors.Is(err, ErrBudget) {
					t.Errorf("%.200s, %v; want %v", show(reply), err, ErrBudget)
				}
			})
			if n > maxAllocated {
				t.Errorf("allocated %d MiB, more than %d", n>>20, maxAllocated>>20)
			}
		})
	}
}

// TestExamplesEndAtTheirCost gives each example exactly its cost, and then less.
func TestExamplesEndAtTheirCost(t *testing.T) {
	for _, path := range redisFiles(t) {
		for _, e := range readExamples(t, path) {
			full := &testHost{budget: testBudget}
			want, _ := run(e.src, full)
			if got, err := run(e.src, &testHost{budget: full.spent}); err != nil || show(got) != show(want) {
				t.Errorf("%s with its cost: %s, %v", e.src, show(got), err)
			}
			for budget := full.spent - 1; budget > 0; budget /= 2 {
				if got, err := run(e.src, &testHost{budget: budget}); !errors.Is(err, ErrBudget) {
					t.Errorf("%s with %d of %d units: %s, %v", e.src, budget, full.spent, show(got), err)
				}
			}
		}
	}
}

// filled returns a source of nearly the greatest size: head, many times middle, and tail.
func filled(head, middle, tail string) string {
	return head + strings.Repeat(middle, (MaxScriptBytes-len(head)-len(tail))/len(middle)) + tail
}

func names(n int) string {
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprint("v", i)
	}
	return strings.Join(list, ",")
}

// hardSources are sources at the limits of the compiler, with a part of their error.
var hardSources = map[string]struct{ src, err string }{
	"too long":      {strings.Repeat(" ", MaxScriptBytes+1), "longer than 256 KiB"},
	"parentheses":   {filled("return ", "(", ""), "syntax levels"},
	"tables":        {filled("return ", "{", ""), "syntax levels"},
	"operators":     {filled("return ", "#", "a"), "syntax levels"},
	"powers":        {filled("return ", "a^", "a"), "syntax levels"},
	"sums":          {filled("return ", "a+", "a"), "syntax levels"},
	"fields":        {filled("return ", "a.", "a"), "syntax levels"},
	"calls":         {filled("a", "()", ""), "syntax levels"},
	"blocks":        {filled("", "do ", ""), "syntax levels"},
	"locals":        {"local " + names(201), "more than 200 local variables"},
	"upvalues":      {"local " + names(61) + " return function() return " + names(61) + " end", "more than 60 upvalues"},
	"targets":       {filled("", "a,", "a=1"), "more than 200 variables"},
	"hard numbers":  {filled("return {", "5e-324,", "}"), "numbers with an exponent"},
	"constants":     {filled("return {", "1,", "}"), ""},
	"statements":    {filled("", "a()", ""), ""},
	"concatenation": {filled("return ", "a..", "a"), "syntax levels"},
	"flat":          {filled("", "x=-a..b^c repeat until -a while #a do end if not a then elseif -a then end f(-a,{-a;-b}) ", ""), ""},
	"deep loops":    {filled("", "repeat until function() ", ""), "syntax levels"},
	"elseif":        {filled("if a then ", "elseif a then ", "end"), ""},
	"scopes":        {filled(strings.Repeat("return function("+names(200)+") ", 90)+"return {", "vx,", "}"+strings.Repeat(" end", 90)), ""},
}

func TestCompilerIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	const maxAllocated = 64 << 20
	for name, c := range hardSources {
		t.Run(name, func(t *testing.T) {
			n := allocated(func() {
				_, err := Compile([]byte(c.src))
				if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
					t.Errorf("%v, want %q", err, c.err)
				}
			})
			if n > maxAllocated {
				t.Errorf("allocated %d MiB, more than %d", n>>20, maxAllocated>>20)
			}
		})
	}
}

// BenchmarkWholeBudget shows how long the worst scripts hold a shard.
func BenchmarkWholeBudget(b *testing.B) {
	for name, src := range endless {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				run(src, &testHost{budget: testBudget})
			}
		})
	}
}

func BenchmarkCompile(b *testing.B) {
	benchmark := func(name, src string) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Compile([]byte(src))
			}
			b.ReportMetric(float64(CompileCost(len(src))), "units")
		})
	}
	benchmark("move a job", moveJob)
	for name, c := range hardSources {
		benchmark(name, c.src)
	}
}

// moveJob has the shape of the scripts of job queues.
const moveJob = `
local job = redis.call('lpop', KEYS[1])
if not job then return {false, false} end
local decoded = cjson.decode(job)
decoded.attempts = decoded.attempts + 1
local reserved = cjson.encode(decoded)
redis.call('zadd', KEYS[2], tonumber(ARGV[3]) + 60, reserved)
redis.call('hset', ARGV[1] .. ':' .. decoded.id, 'state', 'active', 'attempts', decoded.attempts)
return {job, reserved}`

// BenchmarkRun measures the interpreter alone: its host answers at once.
func BenchmarkRun(b *testing.B) {
	job := resp.BulkString(`{"id":"5f0c2a9e","name":"send-mail","attempts":0,"timeout":null,"data":{"to":"a@example.com","template":"welcome"}}`)
	for name, src := range map[string]string{
		"empty":      "return 1",
		"move a job": moveJob,
		"loop":       "local n=0 for i=1,1000 do n=n+i%7 end return n",
	} {
		b.Run(name, func(b *testing.B) {
			s, err := Compile([]byte(src))
			if err != nil {
				b.Fatal(err)
			}
			h := &testHost{budget: testBudget, call: func(args [][]byte) (resp.Value, error) {
				if len(args) == 2 {
					return job, nil
				}
				return resp.Int(1), nil
			}}
			b.ReportAllocs()
			for b.Loop() {
				h.spent, h.held = 0, 0
				if reply, err := s.Run(Input{Keys: testKeys, Args: testArgs, Host: h}); err != nil || reply.IsErr() {
					b.Fatal(reply, err)
				}
			}
			b.ReportMetric(float64(h.spent), "units")
		})
	}
}
