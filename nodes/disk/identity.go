//go:build unix

package disk

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"lockstep/internal/configfile"
)

type identityRecord struct {
	Format int `json:"format"`
	Identity
}

// dataFormatVersion is the format version of the whole directory.
const dataFormatVersion = 11

// checkFormatVersion checks the format version in an identity file. It ignores all other fields,
// which depend on the format.
func checkFormatVersion(path string, data []byte) error {
	var record struct {
		Format int `json:"format"`
	}
	switch err := json.Unmarshal(data, &record); {
	case err != nil:
		return fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
	case record.Format <= 0:
		return fmt.Errorf("%w: %s has no format version", ErrCorrupt, path)
	case record.Format != dataFormatVersion:
		return fmt.Errorf("%w: %s has format %d, but this binary requires %d: run the version that wrote it",
			ErrUnsupportedFormat, filepath.Dir(path), record.Format, dataFormatVersion)
	}
	return nil
}

// ReadIdentity returns the identity of the directory's owner. Its error wraps fs.ErrNotExist if the
// directory has no owner yet, ErrUnsupportedFormat if it has another format, and ErrCorrupt if the
// file is malformed.
func ReadIdentity(directory string) (Identity, error) {
	path := filepath.Join(directory, identityFile)
	data, err := readFileWithLimit(path, maxIdentityFileSize)
	if err != nil {
		return Identity{}, err
	}
	if err := checkFormatVersion(path, data); err != nil {
		return Identity{}, err
	}
	var record identityRecord
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&record); err != nil {
		return Identity{}, fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
	}
	if record.Cluster == "" || record.Node == "" || record.Epoch == 0 {
		return Identity{}, fmt.Errorf("%w: %s is incomplete", ErrCorrupt, path)
	}
	return record.Identity, nil
}

// checkOrWriteIdentity checks that the directory has the expected identity, or writes the identity
// if the directory is new. It returns the identity with the epoch filled in.
func checkOrWriteIdentity(directory string, want Identity) (Identity, error) {
	have, err := ReadIdentity(directory)
	if errors.Is(err, fs.ErrNotExist) {
		return writeIdentity(directory, want)
	}
	if err != nil {
		return Identity{}, err
	}
	want.Epoch = cmp.Or(want.Epoch, have.Epoch)
	if have != want {
		return Identity{}, fmt.Errorf("%w: %s belongs to cluster %q, node %q, epoch %d, not to cluster %q, node %q, epoch %d: "+
			"check the data directory and the configuration", ErrIdentityMismatch, directory,
			have.Cluster, have.Node, have.Epoch, want.Cluster, want.Node, want.Epoch)
	}
	return have, nil
}

func writeIdentity(directory string, identity Identity) (Identity, error) {
	if hasStagingDir(directory) { // an empty node could bootstrap a new cluster and reissue old tokens
		return Identity{}, fmt.Errorf("%w: a restore or recovery of %s is in progress or was interrupted: run the same command again; "+
			"to start with an empty disk instead, remove the directory",
			ErrCorrupt, directory)
	}
	for _, name := range []string{logDir, snapshotDir} {
		if _, err := os.Stat(filepath.Join(directory, name)); err == nil {
			return Identity{}, fmt.Errorf("%w: %s has data, but its %s is missing", ErrCorrupt, directory, identityFile)
		}
	}
	identity.Epoch = cmp.Or(identity.Epoch, 1)
	data, err := json.MarshalIndent(identityRecord{Format: dataFormatVersion, Identity: identity}, "", "  ")
	if err != nil {
		return Identity{}, err
	}
	if err := configfile.WriteAtomic(filepath.Join(directory, identityFile), append(data, '\n'), 0o600); err != nil {
		return Identity{}, err
	}
	return identity, SyncDir(directory)
}
