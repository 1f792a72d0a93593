package plan

// These constants number the random streams of each random.Stream. A number must be unique within its
// purpose, and changing one changes the plan that every seed generates.
const (
	// random.StreamGenCluster
	streamCluster     = 0
	streamUseSegments = 1
	streamSegments    = 2
	streamCatchUp     = 3

	// random.StreamGenSettings
	streamSettings    = 0
	streamTinyLimits  = 1
	streamMutexDelays = 81

	// random.StreamGenClocks
	streamClocks = 0

	// random.StreamGenWorkload
	streamWorkload         = 0
	streamRules            = 1
	streamLeases           = 2
	streamRedisKeys        = 3
	streamCaches           = 4
	streamHTTPSessions     = 10
	streamRedisPrograms    = 11
	streamLockHandles      = 12
	streamAPITour          = 13
	streamGatewayBursts    = 14
	streamReadOnlyClient   = 15
	streamRareWorkers      = 20
	streamProfile          = 30
	streamRecords          = 40
	streamRecipes          = 50
	streamRogueClients     = 70
	streamSharedCaches     = 71
	streamLookalikeWorkers = 81
	streamLookalikePaths   = 82

	// random.StreamGenFaults
	streamFaults          = 0
	streamMildFaults      = 1
	streamRareEventFaults = 2
	streamAdminChanges    = 70
	streamTargetedFaults  = 81

	// random.StreamGenDirected
	streamDirected = 0
	streamCanary   = 1
)
