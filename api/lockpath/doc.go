// Package lockpath validates lock paths and job links, and defines the path hierarchy. Clients,
// servers and the engine share it, so it imports nothing from this project.
//
// Replicas must agree on these results: changing one changes how the log is applied.
package lockpath
