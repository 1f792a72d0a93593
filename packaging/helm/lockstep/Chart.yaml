apiVersion: v2
name: lockstep
description: A distributed lock service with fair queues and fencing tokens
type: application
version: 0.3.0
appVersion: "0.3.0"
keywords: [locks, leader-election, raft]
