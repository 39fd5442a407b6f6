/* Virtual file times on the simulation's file system.
 *
 * A change that this library sees sets the time at once. After any other, as by stdio, the file has
 * the kernel's real time, which is replaced when a program first asks for it.
 */
#pragma once

void file_times_stamp(int fd);
