package rdb

// valueType is a type of the values in a file.
type valueType struct {
	name    string
	form    string // see skip
	foreign bool   // Millrace does not have it
}

// ExpiringHash is Key.Skipped for a hash of which a field has a time to live.
const ExpiringHash = "hash with field expiry"

// typeValkeyHash is a hash whose fields may expire, and the first type that Valkey does not share with Redis.
const typeValkeyHash = 22

// valueTypes has the types of Redis up to 8.10. The form of a stream is drawn in stream.go.
var valueTypes = map[byte]valueType{
	typeString:           {name: "string", form: "s"},
	typeList:             {name: "list", form: "(s)"},
	typeListZiplist:      {name: "list", form: "s"},
	typeListQuicklist:    {name: "list", form: "(s)"},
	typeListNodes:        {name: "list", form: "(ns)"},
	typeHash:             {name: "hash", form: "(ss)"},
	typeHashZipmap:       {name: "hash", form: "s"},
	typeHashZiplist:      {name: "hash", form: "s"},
	typeHashListpack:     {name: "hash", form: "s"},
	typeHashMeta:         {name: "hash", form: "8(nss)"},
	typeHashListpackEx:   {name: "hash", form: "8s"},
	typeTemplateListpack: {name: "hash", form: "s"},
	typeTemplateArray:    {name: "hash", form: "t"},
	typeSet:              {name: "set", form: "(s)"},
	typeSetIntset:        {name: "set", form: "s"},
	typeSetListpack:      {name: "set", form: "s"},
	typeZSet:             {name: "zset", form: "(sf)"},
	typeZSet2:            {name: "zset", form: "(s8)"},
	typeZSetZiplist:      {name: "zset", form: "s"},
	typeZSetListpack:     {name: "zset", form: "s"},
	typeStream:           {name: "stream", form: "(ss) nnn (snn (888n) (s8 (88)))"},
	typeStream2:          {name: "stream", form: "(ss) nnn nnnnn (snnn (888n) (s8 (88)))"},
	typeStream3:          {name: "stream", form: "(ss) nnn nnnnn (snnn (888n) (s88 (88)))"},
	typeStream4:          {name: "stream", form: "(ss) nnn nnnnn (snnn (888n) (s88 (88))) nn (s (snn)) nn"},
	typeStream5:          {name: "stream", form: "(ss) nnn nnnnn (snnn (888n) (s88 (88)) (88)) nn (s (snn)) nn"},

	7:  {name: "module", form: "nm", foreign: true},
	22: {name: ExpiringHash, form: "(nss)", foreign: true}, // of the release candidates of Redis 7.4, as is 23
	23: {name: ExpiringHash, form: "s", foreign: true},
	28: {name: "array", form: "a", foreign: true},
}

// typeOf returns the type that a number stands for in the present file or payload.
func (r *reader) typeOf(kind byte) (t valueType, known bool) {
	if r.valkey && kind >= typeValkeyHash {
		return valueType{name: ExpiringHash, form: "(ss8)", foreign: true}, kind == typeValkeyHash
	}
	t, known = valueTypes[kind]
	return t, known
}

// skip passes over data of a form, without a look at its meaning. A space in a form means nothing.
//
//	n      a length                    f    a score as text
//	s      a string                    m    the data of a module
//	4, 8   so many bytes               a    an array
//	(…)    a length, and … so often    t    the number of a template, and a string for each of its fields
func (r *reader) skip(form string) {
	for i := 0; i < len(form); i++ {
		switch c := form[i]; c {
		case 'n':
			r.length()
		case 's':
			r.skipString()
		case '4', '8':
			r.next(uint64(c - '0'))
		case 'f':
			if n := r.u8(); n < 253 { // see textScore
				r.next(uint64(n))
			}
		case 'm':
			r.skipModule()
		case 'a':
			r.skipArray()
		case 't':
			for range r.templateNames(r.length()) {
				r.skipString()
			}
		case '(':
			inner := enclosed(form[i:])
			for n := r.length(); n > 0 && r.err == nil; n-- {
				r.skip(inner)
			}
			i += len(inner) + 1
		}
	}
}

// enclosed returns the text between the parenthesis that begins form and its counterpart.
func enclosed(form string) string {
	for i, depth := 0, 0; ; i++ {
		switch form[i] {
		case '(':
			depth++
		case ')':
			if depth--; depth == 0 {
				return form[1:i]
			}
		}
	}
}

// skipModule passes over { opcode, its data } …, 0.
func (r *reader) skipModule() {
	for op := r.length(); op != 0; op = r.length() {
		if op > 5 {
			r.fail("opcode %d in the data of a module", op)
			return
		}
		r.skip("nn48s"[op-1 : op])
	}
}

// skipArray passes over an array of Redis 8.8. Its tags stand for a string, an i64, an f64 and a short string.
//
//	elements, 0 | 1 and the place of the next insertion, elements × { index, tag, value }
func (r *reader) skipArray() {
	n := r.length()
	if r.length() != 0 {
		r.length()
	}
	for ; n > 0 && r.err == nil; n-- {
		r.length()
		tag := r.length()
		if tag > 3 {
			r.fail("tag %d in an array", tag)
			return
		}
		r.skip("s88s"[tag : tag+1])
	}
}
