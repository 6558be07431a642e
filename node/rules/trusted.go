package rules

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/control"
)

// This file reads from which nodes a user accepts commands of the user with the same name.

// trustedPath is the file with the names of these nodes, in the home directory.
const trustedPath = ".config/mosix/trusted_nodes"

// Trusts returns nil if the user of account a has listed node, and else an error that says how to do so.
func (b *Book) Trusts(ctx context.Context, a control.Account, node id.Node) error {
	b.trusted.await(ctx, a.UID, 0, Patience)
	return trusts(b.trusted.of(a.UID), node)
}

func trusts(f userFile, node id.Node) error {
	if f.err != nil {
		return fmt.Errorf("its ~/%s cannot be read: %w", trustedPath, f.err)
	}
	if f.path == "" {
		return fmt.Errorf("it has no home directory of its own for ~/%s", trustedPath)
	}
	for line := range strings.Lines(config.Text(f.text)) {
		names, _, _ := strings.Cut(line, "#")
		if slices.Contains(strings.Fields(names), string(node)) {
			return nil
		}
	}
	quoted := "'" + strings.ReplaceAll(string(node), "'", `'\''`) + "'" // a name may have any punctuation
	return fmt.Errorf("to allow that once and for all, log in to it and type: mkdir -p ~/.config/mosix && echo %s >>~/%s", quoted, trustedPath)
}

// readTrusted reads the list of user uid. The call blocks for as long as the file system does.
func readTrusted(uid uint32, _ userFile) userFile {
	a, _ := control.AccountOf(uid) // without an account there is no home directory, and so no list
	return readHomeFile(a, trustedPath, func(f *userFile) error { return f.loadText(false) })
}
