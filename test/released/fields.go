package released

import (
	"cmp"
	"reflect"
	"strings"
)

// hasTags reports whether t is a struct whose tags describe its JSON. It may still write some values itself.
func hasTags(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Tag.Get("json") != ""
}

// Fields returns a line for each value in the JSON of a type, such as "status .nodes[].id string" for the path "status ".
func Fields(path string, t reflect.Type) (lines []string) {
	if t.Kind() == reflect.Pointer {
		return Fields(path, t.Elem())
	}
	for _, method := range []string{"MarshalJSON", "MarshalText"} {
		if _, ok := reflect.PointerTo(t).MethodByName(method); ok && !hasTags(t) {
			return []string{path + " marshaled"}
		}
	}
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		return Fields(path+"[]", t.Elem())
	case reflect.Map:
		return Fields(path+".*", t.Elem())
	case reflect.String, reflect.Bool, reflect.Interface:
		return []string{path + " " + t.Kind().String()}
	case reflect.Struct:
		for f := range t.Fields() {
			switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
			case f.Anonymous && name == "":
				lines = append(lines, Fields(path, f.Type)...)
			case f.IsExported() && name != "-":
				lines = append(lines, Fields(path+"."+cmp.Or(name, f.Name), f.Type)...)
			}
		}
		return lines
	}
	return []string{path + " number"}
}
