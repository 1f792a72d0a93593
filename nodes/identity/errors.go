package identity

import (
	"errors"
	"fmt"
)

// ErrOutdated is returned by Open, and given to Halt, for a disk that was found to be an old copy.
var ErrOutdated = errors.New("identity: the disk must not be used any more")

func (k *Keeper) outdated() error { return fmt.Errorf("%w: %s", ErrOutdated, k.record.Outdated) }
