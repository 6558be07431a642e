package config

import (
	"fmt"
	"strings"
	"unicode"
)

// Warnings returns a sentence for each item of seeds and tags that looks like several items.
func (c Config) Warnings() []string {
	return append(joinedItems("seeds", c.Seeds), joinedItems("tags", c.Tags)...)
}

func joinedItems(key string, items []string) (warnings []string) {
	for _, item := range items {
		parts := strings.FieldsFunc(item, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) })
		if len(parts) > 1 {
			warnings = append(warnings, fmt.Sprintf(`%s: %q counts as one item; for several, write "%s"`, key, item, strings.Join(parts, `", "`)))
		}
	}
	return warnings
}
