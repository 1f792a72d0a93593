package lockstepv1

// The values of client_kind that Lockstep's own tools use.
const (
	// ClientKindTerraform marks a lease that locks a Terraform state.
	ClientKindTerraform = "terraform"
	// ClientKindLockLatest marks a session or lease that the CLI requested with --latest.
	ClientKindLockLatest = "lock-latest"
)
