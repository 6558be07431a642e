package api

import "strings"

// FindNode returns the index of the node that a user means by text: its name in any letter case,
// with or without a domain, or its address. An exact name has priority. It returns -1 if no node
// fits, or more than one.
func FindNode(nodes []Node, text string) int {
	isAddress := strings.Contains(text, ":") || strings.Trim(text, "0123456789.") == "" && strings.Contains(text, ".")
	found := -1
	for i, n := range nodes {
		if string(n.Name) == text {
			return i
		}
		if isAddress && text == hostOf(n.Address) || !isAddress && sameHost(string(n.Name), text) {
			if found >= 0 {
				found = len(nodes) // marks an ambiguous match
				continue
			}
			found = i
		}
	}
	if found == len(nodes) {
		return -1
	}
	return found
}

// hostOf returns an address without its port and brackets.
func hostOf(address string) string {
	host := address[:max(strings.LastIndexByte(address, ':'), 0)]
	return strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
}

// sameHost compares host names, ignoring case. If either name has no domain, only the first labels
// are compared.
func sameHost(a, b string) bool {
	x, domain, _ := strings.Cut(a, ".")
	y, other, _ := strings.Cut(b, ".")
	return strings.EqualFold(x, y) && (domain == "" || other == "" || strings.EqualFold(domain, other))
}
