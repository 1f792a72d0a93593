// Package clientconfig reads and edits client configuration files, and resolves the cluster and the
// certificates that a client uses. It opens no connections. A file looks like this:
//
//	default: orders            # optional if there is only one cluster
//	clusters:
//	  orders:                  # the cluster's name
//	    endpoints: [10.0.0.1:7411, 10.0.0.2:7411, 10.0.0.3:7411]
//	    ca: ca.pem             # relative to this file's directory
//	    cert: client.pem
//	    key: client-key.pem
//
// [Resolve] uses the first source that has a value:
//
//  1. the caller's options: endpoints, certificates, a data directory
//  2. the cluster that the caller names, if a configuration file has it
//  3. environment variables, with LOCKSTEP_DATA last
//  4. the configured cluster that LOCKSTEP_CLUSTER names, or the default cluster
//  5. the data directory of `lockstepd dev` in the current directory
//
// Endpoints and certificates may come from different sources. If one of those is a configuration
// file, the client also checks the cluster's name, to catch mistakes.
package clientconfig
