-- One row for each attempt at a step. The error is NULL if the step is done.
CREATE TABLE attempts (flow text NOT NULL, step text NOT NULL, error text);
CREATE INDEX ON attempts (flow, step);

CREATE TABLE stock (items int NOT NULL CHECK (items >= 0));
INSERT INTO stock VALUES (100);

CREATE TABLE parcels (flow text NOT NULL);
