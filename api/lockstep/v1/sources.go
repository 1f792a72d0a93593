package lockstepv1

import "embed"

// Sources has the files that define the API for clients. Their comments are not in the generated descriptors.
//
//go:embed client.proto lease.proto lock.proto ratelimit.proto run.proto
var Sources embed.FS
