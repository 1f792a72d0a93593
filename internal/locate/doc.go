// Package locate decides which cluster a client connects to, with which certificates, and says where
// each value comes from. It opens no connection.
//
// The first source that has a value wins, in this order:
//
//  1. the options of the caller: endpoints, certificates, a data directory
//  2. the cluster that the caller names, if a configuration file has it
//  3. the environment variables, of which LOCKSTEP_DATA counts last
//  4. the cluster that LOCKSTEP_CLUSTER names, or the default cluster, of the configuration files
//  5. the data directory of `lockstepd dev` in the current folder
//
// Endpoints and certificates may come from different sources. Then the client also checks the name of
// the cluster, if any of them came from a configuration file, so that a mistake is noticed.
package locate
