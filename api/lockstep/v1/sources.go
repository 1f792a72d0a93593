package lockstepv1

import "embed"

// ProtoSources embeds the client-facing .proto files, because the generated descriptors do not include comments.
//
//go:embed client.proto lease.proto lock.proto ratelimit.proto run.proto
var ProtoSources embed.FS
