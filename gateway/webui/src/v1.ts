// JSON types for the API messages. 64-bit integers are strings, and fields with default values are omitted.
export type * from "./gen/lockstep/v1/client_pb";
export type * from "./gen/lockstep/v1/lock_pb";
export type * from "./gen/lockstep/v1/ratelimit_pb";
export type * from "./gen/lockstep/v1/run_pb";
