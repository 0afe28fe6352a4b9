package lua

import (
	"errors"
	"strings"
	"testing"

	"millrace/resp"
)

// fuzzBudget keeps a run short.
const fuzzBudget = 2000

// checkRun runs s twice. Both runs must agree in reply and cost, and meet no bug.
func checkRun(t *testing.T, s *Script, args [][]byte) resp.Value {
	once := func() (resp.Value, int) {
		h := &testHost{budget: fuzzBudget}
		reply, err := s.Run(Input{Keys: testKeys, Args: args, Host: h})
		if err != nil && !errors.Is(err, ErrBudget) || reply.IsErr() && string(reply.Str) == errInternal.Error() {
			t.Fatalf("%v, %v", reply, err)
		}
		return reply, h.spent
	}
	first, firstCost := once()
	second, secondCost := once()
	encoded := resp.Encode(first, 3)
	if string(encoded) != string(resp.Encode(second, 3)) || firstCost != secondCost {
		t.Fatalf("%v for %d units, and then %v for %d", first, firstCost, second, secondCost)
	}
	if _, n, err := resp.ParseValue(encoded); err != nil || n != len(encoded) {
		t.Fatalf("the reply %q cannot be read: %v", encoded, err)
	}
	return first
}

func FuzzScript(f *testing.F) {
	for _, path := range append(redisFiles(f), "testdata/differences.txt") {
		for _, e := range readExamples(f, path) {
			f.Add(e.src)
		}
	}
	f.Fuzz(func(t *testing.T, src string) {
		if s, err := Compile([]byte(src)); err == nil {
			checkRun(t, s, testArgs)
		} else if strings.Contains(err.Error(), "internal error of the compiler") {
			t.Fatal(err)
		}
	})
}

// FuzzLibraries gives arbitrary bytes to every function that parses some. What a decoder
// accepts must also survive a round trip.
func FuzzLibraries(f *testing.F) {
	s, err := Compile([]byte(`
		local a, b = ARGV[1], ARGV[2]
		for _, fn in ipairs{string.find, string.match, struct.pack, struct.unpack, struct.size, string.format, tonumber} do
			pcall(fn, a, b)
		end
		pcall(string.gsub, a, b, a)
		pcall(function() for _ in a:gmatch(b) do end end)
		assert(cjson.decode(cjson.encode(a)) == a and cmsgpack.unpack(cmsgpack.pack(a)) == a)
		local ok, text = pcall(function() return cjson.encode((cjson.decode(a))) end)
		assert(not ok or cjson.encode(cjson.decode(text)) == text)
		local ok, v = pcall(cmsgpack.unpack, a)
		return ok and cmsgpack.unpack(cmsgpack.pack(v)) and 1`))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(`{"a":[1.5e3,null,"\ud83d\ude00\n"]}`, `(%b[])%f[%w]()[^a-c]-%1`)
	f.Add("\x82\xa1a\x92\xcb12345678\xd1\xff\x00\x01\xc0", "^(.-)$")
	f.Add(">!4 Bc0 i3 s d", "\x02ab0123x\x00aaaaaaaaaaaaaaaa")
	f.Add("%-#12.3g %q", "0x1p4")
	f.Fuzz(func(t *testing.T, a, b string) {
		if reply := checkRun(t, s, byteList(a, b)); reply.IsErr() {
			t.Fatal(reply)
		}
	})
}
