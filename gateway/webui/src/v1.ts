// The messages of the API as JSON. 64-bit numbers are strings, and fields with their default value are absent.
export type * from "./gen/lockstep/v1/client_pb";
export type * from "./gen/lockstep/v1/lock_pb";
