package config

import (
	"errors"

	"mosix/internal/hours"
)

// Hours are weekly hours, written as a text or as a list of texts.
type Hours struct{ hours.Week }

// UnmarshalTOML implements toml.Unmarshaler.
func (h *Hours) UnmarshalTOML(value any) (err error) {
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	items := make([]string, len(list))
	for i, v := range list {
		if items[i], ok = v.(string); !ok {
			return errors.New(`want a text in quotes, or a list of them: ["Mon-Fri 19:00-07:00", "Sat,Sun"]`)
		}
	}
	h.Week, err = hours.Parse(items...)
	return err
}

// MarshalText implements encoding.TextMarshaler.
func (h Hours) MarshalText() ([]byte, error) { return []byte(h.String()), nil }
