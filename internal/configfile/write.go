package configfile

import (
	"errors"
	"os"
	"path/filepath"
)

// WriteAtomic atomically creates or replaces a file, so a crash leaves either the old or the new contents.
// The parent directory must exist.
func WriteAtomic(name string, data []byte, mode os.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+"-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), name)
}
