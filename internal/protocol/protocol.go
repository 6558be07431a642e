// Package protocol has the number that says which agents work together. Its one invariant: frames, requests
// between agents, and the region have no version but this one.
package protocol

// Version rises with each release that changes a frame, a request, or the region's layout or code.
// Agents with different numbers are members of one cluster, but exchange no process.
const Version = 24
