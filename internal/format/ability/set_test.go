package ability

import (
	"reflect"
	"testing"
)

// An ability that is in Set but not in All would escape the compiler, and one that Of forgets would never be used.
func TestSetMatchesAll(t *testing.T) {
	set, methods := reflect.ValueOf(Of[int](struct{ All[int] }{})), 0
	for i := range set.NumField() {
		if methods += set.Field(i).Type().NumMethod(); set.Field(i).IsNil() {
			t.Errorf("a machine with all abilities is no %s", set.Type().Field(i).Name)
		}
	}
	if all := reflect.TypeFor[All[int]]().NumMethod(); all != methods {
		t.Errorf("All has %d methods, and the fields of Set have %d", all, methods)
	}
	if none := Of[int](struct{}{}); none != (Set[int]{}) {
		t.Errorf("a machine without methods has %+v", none)
	}
}
