#include "choice.h"

mesh::Choice * mesh_kernel_choice() {
    static mesh::Choice choice;
    return &choice;
}
