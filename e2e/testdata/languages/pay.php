<?php
// The example goes here.
