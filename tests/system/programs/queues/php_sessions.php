<?php
// PHP's sessions for test_shared_cluster.py. For each line "write|read FIRST COUNT" it prints how many sessions succeeded.
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:$argv[1]?prefix=session:");
ini_set('session.use_cookies', '0');
ini_set('session.cache_limiter', '');
set_error_handler(function ($kind, $text) { throw new ErrorException($text); });

while ($line = fgets(STDIN)) {
    [$action, $first, $count] = explode(' ', trim($line));
    $successes = 0;
    for ($number = (int) $first; $number < $first + $count; $number++) {
        try {
            session_id("visitor$number");
            session_start();
            if ($action === 'write') {
                $_SESSION = ['number' => $number, 'cart' => random_bytes(10000)];
                session_write_close();
                $successes++;
            } else {
                $successes += ($_SESSION['number'] ?? null) === $number;
            }
        } catch (ErrorException | RedisException $error) {
            // The test sees the missing success.
        }
        if (session_status() === PHP_SESSION_ACTIVE) session_abort();
    }
    fwrite(STDOUT, "$successes\n");
}
