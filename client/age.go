package client

import "slices"

// age is the age of an owner that was refused or lost a lock because of others, in a namespace
// whose deadlock scheme compares ages. The owner sends its age when it tries again, so that it
// eventually becomes the oldest and gives way to nobody.
//
// The service only uses it until all members have answered its leader once. From then on it keeps the ages itself.
type age struct {
	owner OwnerID
	age   uint64
}

// ages holds the ages of owners that had to give way, the latest last.
type ages []age

// remember records an owner's age. It ignores the age 0.
func (all *ages) remember(owner OwnerID, old uint64) {
	if old == 0 {
		return
	}
	all.forget(owner)
	if len(*all) == maxAges {
		*all = slices.Delete(*all, 0, 1)
	}
	*all = append(*all, age{owner, old})
}

// forget forgets the age of an owner whose retry was granted.
func (all *ages) forget(owner OwnerID) {
	*all = slices.DeleteFunc(*all, func(a age) bool { return a.owner == owner })
}

// of returns the age to send with an owner's next request.
func (all *ages) of(owner OwnerID) uint64 {
	for _, a := range *all {
		if a.owner == owner {
			return a.age
		}
	}
	return 0
}
