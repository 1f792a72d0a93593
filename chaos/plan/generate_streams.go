package plan

// These constants number the random streams of each random.Stream. A number must be unique within its
// purpose, and changing one changes the plan that every seed generates.
const (
	// Streams of random.StreamGenCluster.
	rngCluster             = 0
	rngSmallSegmentsChoice = 1
	rngLogSegments         = 2
	rngLogCompaction       = 3

	// Streams of random.StreamGenSettings.
	rngSettings    = 0
	rngTinyLimits  = 1
	rngWebSockets  = 2
	rngMutexDelays = 81

	// Streams of random.StreamGenClocks.
	rngClocks = 0

	// Streams of random.StreamGenWorkload.
	rngWorkload             = 0
	rngNamespaceRules       = 1
	rngLeases               = 2
	rngRedisKeys            = 3
	rngCaches               = 4
	rngHTTPSessions         = 10
	rngRedisPrograms        = 11
	rngSharedHandleWorkers  = 12
	rngFinalAPICheck        = 13
	rngGatewayBursts        = 14
	rngReadOnlyClient       = 15
	rngEdgeCaseWorkers      = 20
	rngContentionProfile    = 30
	rngTransactions         = 31
	rngLeaseOptions         = 32
	rngPartitionedHolder    = 33
	rngResumingWatcher      = 34
	rngRevokedHolder        = 35
	rngStuckBlocks          = 36
	rngRateLimitsAndJobs    = 40
	rngRecipes              = 50
	rngMisbehavingWorkers   = 70
	rngConcurrentCacheReads = 71
	rngLookalikeWorkers     = 81
	rngLookalikePaths       = 82

	// Streams of random.StreamGenFaults.
	rngFaults            = 0
	rngMildFaults        = 1
	rngDeposeLeaderPhase = 2
	rngGrowthPhase       = 3
	rngEarlyRevocation   = 4
	rngRevocations       = 5
	rngLaggingReadsPhase = 50
	rngAdminChanges      = 70
	rngTargetedFaults    = 81

	// Streams of random.StreamGenDirected.
	rngDirectedPlan = 0
	rngCanaryClient = 1
)
