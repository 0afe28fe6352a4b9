package rdb

// In Redis 8.10, hashes with the same field names may share a template. A file has all templates before its first key.
//
//	opTemplate    number, fields × { name }
//	type 30       string: a listpack of the template's number, and the values
//	type 32       the template's number, { value } …
const (
	typeTemplateListpack = 30
	typeTemplateArray    = 32
)

// template reads a template, and keeps it for the hashes that follow.
func (r *reader) template() {
	number := r.length()
	var names [][]byte
	for n := r.length(); n > 0 && r.err == nil; n-- {
		names = append(names, r.string())
	}
	if r.templates == nil {
		r.templates = make(map[uint64][][]byte)
	}
	r.templates[number] = names
}

func (r *reader) templateNames(number uint64) [][]byte {
	names, ok := r.templates[number]
	if !ok {
		r.fail("there is no template %d", number)
	}
	return names
}

// templateHash reads a hash that refers to a template.
func (r *reader) templateHash(kind byte) (fields []Field) {
	if kind == typeTemplateArray {
		for _, name := range r.templateNames(r.length()) {
			fields = append(fields, Field{Name: name, Value: r.string()})
		}
		return fields
	}
	raw := r.string()
	l, err := openListpack(raw)
	r.stop(err)
	for _, name := range r.templateNames(l.count()) {
		fields = append(fields, Field{Name: name, Value: l.next().text()})
	}
	if r.err == nil {
		r.stop(l.close(raw))
	}
	return fields
}
