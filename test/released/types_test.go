package released

import (
	"cmp"
	"encoding"
	"reflect"
	"slices"
	"strings"
	"testing"

	"mosix/node/api"
)

// TestTypes holds the keys of requests, and those that an answer has only in rare states. No scene
// shows them.
func TestTypes(t *testing.T) {
	t.Parallel()
	types := map[string]reflect.Type{}
	for field := range reflect.TypeFor[documents]().Fields() {
		types["api."+field.Type.Name()] = field.Type
	}
	compare(t, "types.txt", func(name string) ([]string, string) {
		facts := keysOf("", types[name])
		slices.Sort(facts)
		return facts, ""
	})
}

// documents has the types that are a request, an answer, or the output of a command. Overview
// includes Status and Activity, and WhyNot includes Explanation and History.
type documents struct {
	_ api.CheckpointRequest
	_ api.ClockShift
	_ api.ClusterGains
	_ api.Departure
	_ api.EmpowerRequest
	_ api.Ended
	_ api.Events
	_ api.Health
	_ api.LeaveRequest
	_ api.LinkRequest
	_ api.MigrateRequest
	_ api.MigrateResult
	_ api.NextPID
	_ api.Opener
	_ api.Overview
	_ api.OwnerRequest
	_ api.OwnerState
	_ api.PlaceRequest
	_ api.Placement
	_ api.Processes
	_ api.RedirectRequest
	_ api.RehomeRequest
	_ api.Reload
	_ api.RemoveRequest
	_ api.RevokeRequest
	_ api.RulesRequest
	_ api.TokenRequest
	_ api.Tokens
	_ api.UserRules
	_ api.WhyNot
}

// keysOf returns the paths and types of the strings, numbers and booleans in the JSON of a type.
func keysOf(path string, t reflect.Type) (facts []string) {
	kind := "number"
	switch k := t.Kind(); {
	case k == reflect.String, t == reflect.TypeFor[[]byte](), t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		kind = "string"
	case k == reflect.Bool:
		kind = "boolean"
	case k == reflect.Pointer:
		return keysOf(path, t.Elem())
	case k == reflect.Slice, k == reflect.Array, k == reflect.Map:
		return keysOf(path+"[]", t.Elem())
	case k == reflect.Struct:
		for f := range t.Fields() {
			key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.Anonymous && key == "" {
				facts = append(facts, keysOf(path, f.Type)...)
			} else if f.IsExported() && key != "-" {
				facts = append(facts, keysOf(path+"."+cmp.Or(key, f.Name), f.Type)...)
			}
		}
		return facts
	}
	return []string{"json " + path + ": " + kind}
}
