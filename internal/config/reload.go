package config

import (
	"reflect"
	"slices"
)

// reloadable lists the keys that a running agent can apply. The agent reads them with base.current
// at each use, or Node.Reload passes them on. Every other key needs a restart.
var reloadable = []string{"policy", "move", "protect", "trust", "tags", "indices", "index_every", "rules", "owner", "owner_idle",
	"guest_hours", "keep_awake", "same_processor", "mixed_processors", "guests", "move_container_root", "log_level"}

// Reloadable reports whether a running agent can apply a change of key.
func Reloadable(key string) bool { return slices.Contains(reloadable, key) }

// Reload returns c with those values of next that a running agent can apply. applied names the keys
// that it has changed, and waiting those that still differ from next.
func (c Config) Reload(next Config) (_ Config, applied, waiting []string) {
	have, want := reflect.ValueOf(&c).Elem(), reflect.ValueOf(next)
	for i := range have.NumField() {
		a, b := have.Field(i), want.Field(i)
		switch key := have.Type().Field(i).Tag.Get("toml"); {
		case reflect.DeepEqual(a.Interface(), b.Interface()), a.Kind() == reflect.Slice && a.Len()+b.Len() == 0:
		case Reloadable(key):
			a.Set(b)
			applied = append(applied, key)
		default:
			waiting = append(waiting, key)
		}
	}
	return c, applied, waiting
}
