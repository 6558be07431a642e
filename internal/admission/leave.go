package admission

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"mosix/internal/identity"
	"mosix/internal/replace"
)

// Forget deletes the keys of a node and all that it knows of its cluster from a state directory. No
// agent may be running. The certificate goes last, so a caller can repeat the call after an error.
//
// The key of the cluster's authority may be the only copy. Forget moves it into a new directory that
// "cluster admit" can use, and returns the path of that directory.
func Forget(stateDir string) (authorityDir string, err error) {
	if err := replace.Remove(filepath.Join(stateDir, MembersFile)); err != nil { // first: see PartlyForgotten
		return "", err
	}
	if _, err := os.Lstat(filepath.Join(stateDir, identity.AuthorityKeyFile)); err == nil {
		if authorityDir, err = os.MkdirTemp(stateDir, "authority-"); err != nil {
			return "", fmt.Errorf("keep the key of the cluster's authority: %w", err)
		}
		for _, name := range []string{identity.AuthorityKeyFile, identity.AuthorityPubFile, identity.ClusterKeyFile} {
			if err := os.Rename(filepath.Join(stateDir, name), filepath.Join(authorityDir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return authorityDir, fmt.Errorf("keep the key of the cluster's authority: %w", err)
			}
		}
		if err := replace.SyncDir(authorityDir); err != nil {
			return authorityDir, fmt.Errorf("keep the key of the cluster's authority: %w", err)
		}
	}
	for _, name := range []string{File, RosterFile, identity.RemovedFile, identity.WarrantFile,
		identity.ClusterKeyFile, identity.AuthorityPubFile, identity.NodeKeyFile, identity.NodeCertFile} {
		if err := replace.Remove(filepath.Join(stateDir, name)); err != nil {
			return authorityDir, err
		}
	}
	return authorityDir, nil
}

// PartlyForgotten reports whether Forget has come so far that no agent can start. A node that has only
// lost its cluster key does not count, because it may have processes on other members.
func PartlyForgotten(stateDir string) bool {
	_, members := os.Lstat(filepath.Join(stateDir, MembersFile))
	_, key := os.Lstat(filepath.Join(stateDir, identity.ClusterKeyFile))
	return errors.Is(members, fs.ErrNotExist) && errors.Is(key, fs.ErrNotExist)
}
