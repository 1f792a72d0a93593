const cluster = require("node:cluster");
const express = require("express");
const { lock } = require("lockstep-client");
const { add } = require("./counter.cjs");

const [host, port] = process.env.ADDRESS.split(":");
if (cluster.isPrimary) [1, 2].forEach(() => cluster.fork());
else express().get("/:any", async (_, response) => response.send(await lock("/counter", add))).listen(port, host);
