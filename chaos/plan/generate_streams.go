package plan

// These constants number the random streams of each random.Stream. A number must be unique within its
// purpose, and changing one changes the plan that every seed generates.
const (
	// Streams of random.StreamGenCluster.
	streamCluster             = 0
	streamSmallSegmentsChoice = 1
	streamLogSegments         = 2
	streamLogCompaction       = 3

	// Streams of random.StreamGenSettings.
	streamSettings    = 0
	streamTinyLimits  = 1
	streamMutexDelays = 81

	// Streams of random.StreamGenClocks.
	streamClocks = 0

	// Streams of random.StreamGenWorkload.
	streamWorkload             = 0
	streamNamespaceRules       = 1
	streamLeases               = 2
	streamRedisKeys            = 3
	streamCaches               = 4
	streamHTTPSessions         = 10
	streamRedisPrograms        = 11
	streamLockHandles          = 12
	streamFinalAPICheck        = 13
	streamGatewayBursts        = 14
	streamReadOnlyClient       = 15
	streamEdgeCaseWorkers      = 20
	streamContentionProfile    = 30
	streamRateLimitsAndJobs    = 40
	streamRecipes              = 50
	streamMisbehavingWorkers   = 70
	streamConcurrentCacheReads = 71
	streamLookalikeWorkers     = 81
	streamLookalikePaths       = 82

	// Streams of random.StreamGenFaults.
	streamFaults         = 0
	streamMildFaults     = 1
	streamDeposePhase    = 2
	streamAdminChanges   = 70
	streamTargetedFaults = 81

	// Streams of random.StreamGenDirected.
	streamDirectedPlan = 0
	streamCanary       = 1
)
