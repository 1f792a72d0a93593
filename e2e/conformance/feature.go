//go:build unix

package conformance

import "slices"

// Feature is a capability that some clients lack. docs/internals/client-cases.md describes each one,
// and lists the scenarios that need it.
type Feature string

// Each value is the constant's name in words.
const (
	FeatureAdoption          Feature = "adoption"
	FeatureBareGrants        Feature = "bare grants"
	FeatureCallOrder         Feature = "call order"
	FeatureCircuitBreaker    Feature = "circuit breaker"
	FeatureCombinedLimits    Feature = "combined limits"
	FeatureHoldLimits        Feature = "hold limits"
	FeatureLimiterQueue      Feature = "limiter queue"
	FeatureNesting           Feature = "nesting"
	FeaturePartialRevocation Feature = "partial revocation"
	FeaturePings             Feature = "pings"
	FeatureRevocationReasons Feature = "revocation reasons"
	FeatureRoutingTable      Feature = "routing table"
	FeatureSessions          Feature = "sessions"
	FeatureValueWrites       Feature = "value writes"
	FeatureWatches           Feature = "watches"
)

// Has reports whether the language's client has a feature.
func (l *Language) Has(f Feature) bool { return !slices.Contains(l.missingFeatures, f) }
