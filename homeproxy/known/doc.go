// Package known remembers answers of home about names: what a link contains, that a file does not
// exist, what its attributes are. Its one invariant: a guest never learns of anything later than a
// change at home while it still gets an answer from before that change.
//
// Home has a Tree of the names that it watches. Each name has numbers, one for each Aspect. An
// answer that home vouches for carries the numbers on which it depends. When the kernel reports a
// change, the numbers of the changed names go into a log. Home sends the log in front of every
// frame to a host, and the host's Answers drops what depends on these numbers.
//
//	home                                         host
//	Tree.Ask     before the call                 Answers.Get  answers the next call
//	Tree.Vouch   after it              Result →  Answers.Put  keeps the answer
//	Tree.Changed events of the kernel  Forget →  Answers.Forget
//
// A host has a connection for each guest, but one memory for all of them. A result that was on its
// way while another connection brought news may be older than the news. So both have a position in
// the log, and Put refuses the result.
//
// The host keeps the content of files in Blocks, under a version that Tree.Version has given. A guest
// may read it only while home vouches that its descriptor has this version. Fetches plans which blocks
// to ask for.
package known
