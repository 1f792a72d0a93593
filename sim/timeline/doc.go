// Package timeline presents a run to people: as a summary of about twenty events, and as one HTML page
// with a timeline, from which Porcupine's page of a failing lock opens. It shows the findings of
// the oracles and does not judge the run itself.
package timeline
