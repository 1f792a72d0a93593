version: v2
modules:
  - path: api
lint:
  use:
    - STANDARD
  except:
    # A request has the name of its method, because frames on our own streams carry the same messages.
    - RPC_REQUEST_STANDARD_NAME
breaking:
  use:
    # Names count as well as numbers, because JSON and generated code use them.
    - FILE
