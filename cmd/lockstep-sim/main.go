// Command lockstep-sim simulates clusters and their clients under faults and checks the recorded
// histories. Runs are reproducible from their seed. The simulator is implemented under sim/.
package main

import "os"

func main() {
	os.Exit(runCommandLine(os.Args[1:], os.Stdout, os.Stderr))
}
