require "json"
require "net/http"
require "pg"

# The example goes here.
