using System.Net.Http.Json;
using Npgsql;

// The example goes here.
